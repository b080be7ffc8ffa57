/**
 * The final phase of some runs: one replica is made to diverge. It must detect the divergence and stop within a
 * thousand entries, while the other replicas keep running.
 *
 * @module
 */
import { Clerk } from "../../../kv/client/clerk.ts";
import { ClerkError } from "../../../kv/client/errors.ts";
import type { LogIndex, NodeId } from "../../../raft/core/types.ts";
import { electionTimeoutMs } from "../../../raft/node/contracts/timing.ts";
import type { ApplyContext } from "../../../raft/rsm/machine/state_machine.ts";
import { describe, type HealingContext, probe } from "../checks/healing_context.ts";
import type { KvCommand, KvReplica, KvResult } from "../checks/observation.ts";
import { Violation } from "../checks/violation.ts";

/** Fraction of the eligible runs that end with this phase. */
const divergenceShare = 0.3;

/** A diverged replica must stop before it has applied this many entries after the divergence. */
const maxEntries = 1000;

/**
 * `KvMachine.digest` periodically scans a part of the store for memory corruption. These are the number of log entries
 * between two scans, and the number of keys and bytes that one scan covers.
 */
const scan = { entries: 256, keys: 64, bytes: 64 * 1024 };

/**
 * Maximum number of attempts to corrupt a replica. An attempt fails if a snapshot from a peer repairs the replica
 * before the divergence is detected.
 */
const maxAttempts = 5;

/**
 * Time limit for a replica to apply its next entry or to catch up, in milliseconds. On a slow link, a thousand entries
 * take many minutes.
 */
const limitMs = 120_000;

/** Number of concurrent writers. */
const writers = 16;

/**
 * How the replica diverges:
 * - `command`: it applies a command that is not in the log.
 * - `snapshot`: it applies such a command, takes a snapshot, and restarts from that snapshot.
 * - `answer`: it returns one wrong result.
 * - `memory`: one value changes in its memory.
 */
type DivergenceKind = "command" | "snapshot" | "answer" | "memory";

/** In some runs, corrupts a replica and waits until the divergence is detected. */
export async function checkDivergence(context: HealingContext): Promise<void> {
  const { simulation, plan, cluster, counters } = context;
  const random = simulation.random.stream("divergence");
  if (!random.chance(divergenceShare) || cluster.ids.length < 3) return;
  const victim = random.pick(cluster.ids);
  const kinds: DivergenceKind[] = ["command", "answer", "memory"];
  if (plan.maxRaftState > 0 && plan.maxRaftState <= 4_000) kinds.push("snapshot");
  const kind = random.pick(kinds);
  let error: Error | null = null;
  for (let attempt = 0; attempt < maxAttempts && error === null; attempt++) {
    error = await driveUntilStopped(context, victim, await corrupt(context, victim, kind), kind);
  }
  if (error === null) return;
  const isOwnVerdict = kind === "memory" || ("verdict" in error && error.verdict === "minority");
  if (!isOwnVerdict) {
    throw new Violation(
      "divergence",
      `${victim}, corrupted by ${kind}, has stopped for a reason other than its own divergence: ${error}`,
    );
  }
  for (const id of cluster.ids) {
    if (id === victim || cluster.server(id) !== undefined) continue;
    throw new Violation(
      "divergence",
      `${id} has stopped, but only ${victim} was corrupted (by ${kind}): ${describe(context)}`,
    );
  }
  await simulation.sleep(2 * electionTimeoutMs(plan.timing));
  await probe(context, new Set([victim]), `${victim} was found to have diverged`);
  counters.add("replica divergence detected");
}

/** Corrupts the replica. Resolves to the last index that the replica had applied before the corruption. */
async function corrupt(context: HealingContext, victim: NodeId, kind: DivergenceKind): Promise<LogIndex> {
  const { cluster, monitor } = context;
  // The monitor discovers a replica's state machine only when the replica applies a command. A replica that was just
  // restored from a snapshot has not applied any command yet, so make a few writes first.
  const applied = (): LogIndex => cluster.server(victim)?.status().lastApplied ?? 0;
  const before = applied();
  await drive(context, "before", victim, () => applied() > before + 2);
  const machine = monitor.machineOf(victim);
  const server = cluster.server(victim);
  if (machine === undefined || server === undefined) throw new Violation("harness", `${victim} has no state machine`);
  cluster.expectStop(victim);
  const { lastApplied, term } = server.status();
  switch (kind) {
    case "command":
      monitor.disregard(machine);
      applyStrayCommand(machine, { index: lastApplied, term, clusterTimeMs: server.service.clusterTimeMs });
      return lastApplied;
    case "answer":
      monitor.disregard(machine);
      answerWrongOnce(machine);
      return lastApplied;
    case "memory":
      changeValue(machine);
      return lastApplied;
    case "snapshot": {
      monitor.disregard(machine);
      applyStrayCommand(machine, { index: lastApplied, term, clusterTimeMs: server.service.clusterTimeMs });
      const { snapshotIndex } = server.status();
      const isStopped = (): boolean => cluster.stopReason(victim) !== null;
      await drive(
        context,
        "spoiled",
        victim,
        () => isStopped() || server.status().snapshotIndex > Math.max(snapshotIndex, lastApplied),
      );
      if (isStopped()) return lastApplied;
      monitor.disregardNext(victim);
      cluster.kill(victim, { kind: "process" });
      cluster.start(victim);
      await waitForCatchUp(context, victim);
      return isHealed(context, victim) ? await corrupt(context, victim, "command") : lastApplied;
    }
  }
}

/** Waits until the replica has caught up with the leader or has stopped. Makes no writes in the meantime. */
async function waitForCatchUp({ simulation, cluster }: HealingContext, victim: NodeId): Promise<void> {
  const deadlineMs = simulation.nowMs + limitMs;
  const isBack = (): boolean => {
    const leader = cluster.leader();
    const applied = leader === undefined ? undefined : cluster.server(leader)?.status().lastApplied;
    return applied !== undefined && cluster.server(victim)?.status().lastApplied === applied;
  };
  while (cluster.stopReason(victim) === null && !isBack()) {
    if (simulation.nowMs > deadlineMs) {
      throw new Violation("convergence", `${victim} has not caught up after its restart`);
    }
    await simulation.sleep(20);
  }
}

/**
 * Whether a restarted replica has the same state as a peer. If so, a peer's snapshot has replaced its corrupt state.
 */
function isHealed({ cluster }: HealingContext, victim: NodeId): boolean {
  const own = cluster.server(victim)?.status();
  return own !== undefined && cluster.ids.some((id) => {
    const other = id === victim ? undefined : cluster.server(id)?.status();
    return other !== undefined && other.lastApplied === own.lastApplied && other.hash === own.hash;
  });
}

/** Applies a command that no other replica applies. */
function applyStrayCommand(machine: KvReplica, context: ApplyContext): void {
  machine.apply({ kind: "plain", commands: [{ kind: "put", key: "stray", value: "in no log" }] }, context);
}

/** Applies the writes of the next entry, but reports them as rejected. */
function answerWrongOnce(machine: KvReplica): void {
  const { apply } = machine;
  const refused = { kind: "failed", reason: "wrongType" } as const;
  machine.apply = (command: KvCommand, context: ApplyContext): KvResult => {
    const result = apply.call(machine, command, context);
    // An idle client sends an empty batch, which has no result to falsify.
    if (result.kind !== "results" || result.results.length === 0) return result;
    machine.apply = apply;
    return { ...result, results: result.results.map(() => refused) };
  };
}

/** Flips a bit of a value in memory, and keeps its hash. */
function changeValue(machine: KvReplica): void {
  const { store } = machine.inner.state;
  const entry = store.entry("probe");
  const value = entry?.value;
  if (entry === undefined || typeof value !== "string" || value === "") {
    throw new Violation("harness", "there is no value to change");
  }
  Object.assign(entry, { value: String.fromCharCode(value.charCodeAt(0) ^ 1) + value.slice(1) });
  const isCopyOfPacked = store.entry("probe") !== entry;
  if (isCopyOfPacked) store.reload("probe", entry);
  if (store.entry("probe")?.value === value) throw new Violation("harness", "the value has not changed");
}

/**
 * Writes until the replica stops, and resolves to the error that stopped it. The replica must stop within a limited
 * number of entries. Resolves to null if the replica no longer has to stop, because it lagged behind and a snapshot
 * from its peers replaced its state.
 */
async function driveUntilStopped(
  context: HealingContext,
  victim: NodeId,
  corruptedAt: LogIndex,
  kind: DivergenceKind,
): Promise<Error | null> {
  const { cluster, monitor } = context;
  const machine = monitor.machineOf(victim);
  const restores = (): number => machine === undefined ? 0 : monitor.restoresOf(machine);
  const restoresBefore = restores();
  const isRepaired = (): boolean =>
    restores() > restoresBefore || (monitor.machineOf(victim) !== machine && isHealed(context, victim));
  const { keys, storeBytes } = machine?.inner.statistics() ?? { keys: 0, storeBytes: 0 };
  // The number of scans that cover the whole store, including the keys that the writers will add. Add one scan, because
  // the current pass over the store may already be past the corrupted key.
  const scans = Math.ceil((keys + writers) / scan.keys + storeBytes / scan.bytes) + 1;
  const limit = kind === "memory" ? Math.max(maxEntries, scan.entries * (scans + 1)) : maxEntries;
  const appliedIndex = (): LogIndex => cluster.server(victim)?.service.node.appliedIndex ?? 0;
  const isLate = (): boolean => appliedIndex() > corruptedAt + limit;
  await drive(context, "diverging", victim, () => cluster.stopReason(victim) !== null || isRepaired() || isLate());
  const reason = cluster.stopReason(victim);
  if (reason !== null || isRepaired()) return reason;
  throw new Violation(
    "divergence",
    `${victim}, corrupted by ${kind} at index ${corruptedAt}, still serves at index ${appliedIndex()}: ` +
      `${describe(context)}`,
  );
}

/** Writes until `isReached` returns true, or until the replica has applied nothing for `limitMs`. */
async function drive(
  context: HealingContext,
  name: string,
  victim: NodeId,
  isReached: () => boolean,
): Promise<void> {
  const { simulation, cluster } = context;
  const process = simulation.process(name);
  const { network, clock, random } = process.start();
  let latest = { index: 0, atMs: simulation.nowMs };
  const isStuck = (): boolean => {
    const index = cluster.server(victim)?.service.node.appliedIndex ?? 0;
    if (index > latest.index) latest = { index, atMs: simulation.nowMs };
    return simulation.nowMs - latest.atMs > limitMs;
  };
  const write = async (place: number): Promise<void> => {
    // Each writer has its own Clerk. A shared Clerk would batch all pending writes into one entry, so on a slow link
    // the log would grow too slowly.
    await using clerk = new Clerk(cluster.addresses, { network, clock, random, timeoutMs: 5_000 });
    for (let round = 0; !isReached() && !isStuck(); round++) {
      await clerk.put(`${name}-${place}`, `${round}`).catch((error) => {
        if (!(error instanceof ClerkError)) throw error;
      });
    }
  };
  await Promise.all(Array.from({ length: writers }, (_, place) => write(place)));
  process.kill();
}
