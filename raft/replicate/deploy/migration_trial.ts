/**
 * Keeps a node with a newer program unready until the first batch of its migration has succeeded on a throwaway copy
 * of the current state. So a bad migration halts a rolling deploy at its first node, while the others still serve.
 *
 * A trial cannot undo what the batch does to the program's variables, such as a cursor. So one node's success counts for
 * all, and that node never begins the real migration (`preparation.ts`). A trial needs a leader with an older program, so
 * the last node of a deploy makes none, and can begin it. The node of the trial continues the step only if the real
 * first batch has left the same state as its own, because only then is its cursor known not to be ahead.
 *
 * @module
 */
import { sleep } from "../../common/ports/clock.ts";
import type { DeployedMachine, ObjectService } from "./contracts.ts";
import { keepsOlderLeader, peersWith } from "./member_versions.ts";
import { requiredVersion, versionCounter } from "../program/program.ts";

/** Two pauses, in milliseconds: until a trial is possible, and after a failure, whose cause a call may remove. */
const pollMs = 250;
const retryMs = 10_000;
/** Of the nodes that start together, the one with the lowest id tries. The others wait for at most this many polls. */
const maxDeferrals = 20;

/** Runs trials until one has passed, the state is migrated, or the node stops. */
export async function tryMigration<State extends object>(
  machine: DeployedMachine<State>,
  service: ObjectService,
  signal: AbortSignal,
): Promise<void> {
  const { program, rollout } = machine;
  const { clock, node } = service;
  let deferrals = 0;
  const nextAction = async (): Promise<"try" | "wait" | "skip"> => {
    await service.caughtUp({ timeoutMs: retryMs, signal });
    if (!machine.needsMigration) return "wait";
    const cluster = await service.clusterStatus(signal);
    // A leader with this version runs the migration itself. A trial now would only leave fewer nodes that can.
    if (!keepsOlderLeader(cluster, program.version) || node.leader === node.id) return "wait";
    if (rollout.trial === "failed") return "try";
    const peers = peersWith(cluster, program.version);
    if (peers.some(({ trial }) => trial === "passed")) return "skip";
    const isFirst = !peers.some(({ id, trial }) => trial === "pending" && id < cluster.self);
    if (isFirst) return "try";
    deferrals++;
    return deferrals > maxDeferrals ? "try" : "wait";
  };
  rollout.trialPlanned();
  while (!signal.aborted && node.state === "running" && requiredVersion(machine.system) < program.version) {
    const action = await nextAction().catch(() => "wait");
    if (action === "skip") return rollout.trialSkipped();
    const isDue = action === "try" && machine.needsMigration && !machine.isDiscarded;
    if (isDue) {
      // Report it first, in case it crashes or hangs this node.
      program.emit("migrationTrial", `Tries the migration to version ${program.version} on a copy of the state`);
      const problem = tryBatch(machine, clock.wallMs());
      if (problem === null) return;
      program.emit("programBlocked", `A trial shows that this node ${problem}. Deploy a correction`);
    }
    await sleep(clock, isDue ? retryMs : pollMs, signal).catch(() => {});
  }
}

/** Runs the next batch on a copy of the state, and returns its error or null. */
function tryBatch<State extends object>(machine: DeployedMachine<State>, nowMs: number): string | null {
  const { program, rollout, system } = machine;
  const { code, version } = program.stepAfter(system.number(versionCounter));
  const copy = machine.running(false);
  const problem = copy.tryMigration(nowMs);
  rollout.trialEnded(problem, code === undefined ? null : { version, digest: () => copy.state.digest() });
  return problem;
}
