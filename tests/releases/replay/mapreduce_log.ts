/**
 * The seeded log of a MapReduce coordinator. Jobs complete, and fail for each possible reason.
 *
 * @module
 */
import type { AttemptId, Command, CommandResult } from "../../../mapreduce/protocol/protocol.ts";
import type { SessionCommand, SessionResult } from "../../../raft/rsm/service/protocol.ts";
import { Replica, type Run } from "./replica.ts";

const leaseMs = 500;

function submit(job: string): Command {
  const paths = { module: "job.ts", inputDirectory: "in", workDirectory: "work", outputDirectory: "out" };
  const spec = { ...paths, job, moduleHash: "7f", maps: 3, reduces: 2, parameters: [["k", "é"] as const], leaseMs };
  return { kind: "submit", spec };
}

/** What a worker does with a task. It stays silent if it returns null. */
type Behaviour = (id: AttemptId) => Command | null;

const complete: Behaviour = (id) => ({ kind: "complete", id, counters: [["lines", id.attempt]] });

const faults: readonly Behaviour[] = [
  (id) => ({ kind: "fail", id, message: "Error: no such file" }),
  (id) => ({ kind: "renew", id, isStuck: true }),
  ({ worker }) => ({ kind: "gone", worker, message: "its worker exited" }),
  () => null,
  (id) => ({ kind: "complete", id, counters: Array.from({ length: 40 }, (_, at) => [`c${id.index}-${at}`, 1]) }),
  ({ job }) => ({ kind: "cancel", job }),
];

const harmless: readonly Behaviour[] = [
  complete,
  (id) => complete({ ...id, attempt: Math.max(1, id.attempt - 1) }),
  (id) => complete({ ...id, job: "unknown" }),
  (id) => ({ kind: "renew", id, isStuck: false }),
  (id) => ({ kind: "missing", id, map: id.index, mapAttempt: 1 }),
];

export async function mapReduceLog(run: Run): Promise<void> {
  const { machines: { Sessions, CoordinatorMachine }, random, transcript } = run;
  const create = () => new Sessions(new CoordinatorMachine());
  const replica = new Replica<SessionCommand<Command>, SessionResult<CommandResult>, ReturnType<typeof create>>(
    run,
    create,
  );
  const execute = async (command: Command | null): Promise<CommandResult | null | undefined> => {
    const result = await replica.apply({ kind: "plain", commands: command === null ? [] : [command] });
    return result.kind === "results" ? result.results[0] : null;
  };
  const runJob = async (job: string, behaviours: readonly Behaviour[]): Promise<void> => {
    await execute({ kind: "claim", worker: "w0", job });
    await execute(submit(job));
    for (let step = 0; step < 100; step++) {
      const claimed = await execute({ kind: "claim", worker: `w${random.integer(3)}`, job });
      if (claimed?.kind === "noJob") break;
      const report = claimed?.kind === "task" ? random.pick(behaviours)(claimed.grant.id) : null;
      await execute(report);
      replica.nowMs += report === null ? leaseMs : random.integer(100);
    }
    // The reason for a failure is state, and not the result of any entry.
    for (const { phase, message, problem } of replica.machine.inner.query({ job }).jobs) {
      transcript.write(job, phase, message, problem);
      transcript.addOutcomes({ kind: phase, message });
    }
    await replica.snapshot();
  };
  replica.bootstrap();
  for (const [at, fault] of faults.entries()) await runJob(`faulty${at}`, [fault]);
  for (let at = 0; at < 6; at++) await runJob(`mixed${at}`, [complete, ...harmless, ...faults.slice(0, at)]);
  for (let at = 0; at < 18; at++) await execute(submit(`waiting${at}`));
  await execute({ kind: "claim", worker: "w0", job: null });
  await replica.snapshot();
}
