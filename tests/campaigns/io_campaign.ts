/**
 * Runs a node on real files, and makes one file operation fail in each run: the first operation in the first run, the
 * second in the second run, and so on. The node must either stop, or reject the call with a typed error and continue.
 * Afterwards the directory must contain every acknowledged write.
 *
 * @module
 */
import { NotDoneError, realPlatform, ReplicatedStateMachine, UnknownOutcomeError } from "../../raft/mod.ts";
import { StorageError } from "../../raft/common/ports/file_system.ts";
import { type Errno, FaultyFileSystem } from "./faulty_file_system.ts";
import { Journal } from "../raft/node/support/journal.ts";

/** The result of a campaign. */
export interface IoReport {
  /** The number of runs with an injected failure. There is one run for each combination of operation and error. */
  readonly injected: number;
  /** The number of runs in which the node did not start. */
  readonly notStarted: number;
  /** The number of runs in which the node stopped. */
  readonly stopped: number;
  /** The number of runs in which the node continued. */
  readonly survived: number;
  /** The number of acknowledged writes that were still present after the directory was reopened. */
  readonly acknowledged: number;
  /** The violations that were found. */
  readonly problems: readonly string[];
}

/** The number of sequential writes per run. */
const writes = 170;

/** Makes the entries large enough for several snapshots per run. */
const padding = "x".repeat(100);

type Outcome = "notStarted" | "stopped" | "survived" | "notReached";

/**
 * Injects a failure into the operations numbered `from`, `from + step` and so on up to `to`. Each of these operations
 * fails once with EIO and once with ENOSPC.
 */
export async function runIoCampaign(
  { from, to, step }: { readonly from: number; readonly to: number; readonly step: number },
): Promise<IoReport> {
  const counts: Record<Outcome, number> = { notStarted: 0, stopped: 0, survived: 0, notReached: 0 };
  const problems: string[] = [];
  let acknowledged = 0;
  for (let failing = from; failing <= to; failing += step) {
    for (const errno of ["EIO", "ENOSPC"] as const) {
      const directory = await Deno.makeTempDir({ prefix: "balsa-io-" });
      try {
        const run = await runOnce(`${directory}/n1`, failing, errno);
        counts[run.outcome]++;
        acknowledged += run.acknowledged.length;
        problems.push(...run.problems, ...await checkAgain(`${directory}/n1`, run, `${errno} at ${failing}`));
      } finally {
        await Deno.remove(directory, { recursive: true });
      }
    }
  }
  const { notStarted, stopped, survived, notReached } = counts;
  if (notReached > 0) {
    problems.push(`${notReached} runs ended before the failing operation; increase the number of writes`);
  }
  return { injected: notStarted + stopped + survived, notStarted, stopped, survived, acknowledged, problems };
}

interface Run {
  readonly outcome: Outcome;
  /** Lines that were acknowledged, in order. */
  readonly acknowledged: readonly string[];
  /** Lines whose outcome is unknown. */
  readonly unknown: ReadonlySet<string>;
  readonly problems: readonly string[];
}

function start(dataDir: string, machine: Journal, fileSystem: FaultyFileSystem | null) {
  return ReplicatedStateMachine.start<string, number, "all" | "impossible", readonly string[]>({
    id: "n1",
    listen: "127.0.0.1:0",
    peers: { n1: "127.0.0.1:0" },
    dataDir,
    machine,
    maxRaftState: 4_000,
    timeoutMs: 1_000,
    ...(fileSystem === null ? {} : { platform: { ...realPlatform, fileSystem: () => fileSystem } }),
  });
}

async function runOnce(dataDir: string, failing: number, errno: Errno): Promise<Run> {
  const fileSystem = new FaultyFileSystem(dataDir, failing, errno);
  const acknowledged: string[] = [];
  const unknown = new Set<string>();
  const problems: string[] = [];
  const journal = new Journal();
  const run = (outcome: Outcome): Run => ({ outcome, acknowledged, unknown, problems });
  try {
    await using node = await start(dataDir, journal, fileSystem);
    for (let serial = 0; serial < writes && node.node.state === "running"; serial++) {
      const line = `${serial} ${padding}`;
      try {
        await node.submit(line);
        acknowledged.push(line);
      } catch (error) {
        if (error instanceof UnknownOutcomeError) unknown.add(line);
        else if (!(error instanceof NotDoneError)) throw error;
      }
    }
    if (fileSystem.hit === "") return run("notReached");
    if (node.node.state !== "running") return run("stopped");
    // A node that continues must serve correct reads.
    problems.push(...compare(await node.read("all"), run("survived"), `${errno} at ${failing}, ${fileSystem.hit}`));
    return run("survived");
  } catch (error) {
    const isTyped = error instanceof StorageError || (error instanceof Error && /os error/.test(error.message));
    if (!isTyped) problems.push(`${errno} at ${failing}, ${fileSystem.hit}: ${error}`);
    return run(acknowledged.length === 0 ? "notStarted" : "stopped");
  }
}

/** Reopens the directory without faults and verifies its contents. */
async function checkAgain(dataDir: string, run: Run, at: string): Promise<string[]> {
  try {
    await using node = await start(dataDir, new Journal(), null);
    await node.submit("again");
    return compare(await node.read("all"), run, at);
  } catch (error) {
    return [`${at}: cannot reopen the directory: ${error}`];
  }
}

function compare(found: readonly string[], { acknowledged, unknown }: Run, at: string): string[] {
  const certain = found.filter((line) => !unknown.has(line) && line !== "again");
  const isRight = certain.length === acknowledged.length &&
    certain.every((line, place) => line === acknowledged[place]);
  return isRight ? [] : [`${at}: ${acknowledged.length} writes were acknowledged, but ${certain.length} were found`];
}
