/**
 * Tests every combination of corrupted copies. There are twelve copies in all: four entries on each of three nodes.
 * Each combination is called a pattern. An entry with at least one intact copy must be recovered. If a committed entry
 * has no intact copy, no node may lead, and the remaining data must not be touched.
 *
 * @module
 */
import type { LogIndex } from "../../../../raft/core/types.ts";
import type { DirectoryImage } from "../../../../raft/testing/mod.ts";
import { type EntryPlace, entryPlaces, withDamagedEntries } from "../../../support/entry_damage.ts";
import { MembersWorld } from "../world.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";

/** The number of patterns: one bit for each of the twelve copies. */
export const patternCount = 2 ** 12;

/** A cluster that has stopped, and what it had acknowledged. */
export interface StoppedCluster {
  readonly seed: number;
  readonly images: ReadonlyMap<string, DirectoryImage>;
  /** The member id of each node. */
  readonly memberIds: ReadonlyMap<string, string>;
  /** The locations of each node's entries. */
  readonly places: ReadonlyMap<string, ReadonlyMap<LogIndex, EntryPlace>>;
  /** Every index that is committed. */
  readonly committed: readonly LogIndex[];
  /** The four committed indexes whose copies are corrupted. */
  readonly indexes: readonly LogIndex[];
  /** The expected value of the key. */
  readonly expected: string;
}

/** The outcomes of the patterns. */
export interface PatternTally {
  patterns: number;
  /** All data was recovered, and every node kept its member id. */
  repaired: number;
  /** All data was recovered, but one node could not be repaired, and so started with an empty directory. */
  replaced: number;
  /** Nodes refused to start because an entry has no intact copy. */
  refused: number;
  readonly violations: string[];
}

/**
 * Returns a cluster that was stopped after a few appends. By default, the four entries to corrupt are the last four.
 * With `isVaried`, leaders are killed between appends so that terms differ, one node may miss the last entries, and the
 * four entries are chosen at random.
 */
export async function stoppedCluster(seed: number, isVaried: boolean): Promise<StoppedCluster> {
  const world = new MembersWorld(seed);
  const random = world.simulation.random.stream("patterns");
  let expected = "";
  const memberIds = new Map<string, string>();
  await world.simulation.run(async () => {
    await world.bootstrap();
    for (const id of world.names) memberIds.set(id, world.status(id)?.memberId ?? "");
    await using clerk = world.clerk();
    const append = async (count: number): Promise<void> => {
      for (let at = 0; at < count; at++) {
        const word = `${expected.length} `;
        await clerk.append("log", word);
        expected += word;
      }
    };
    await append(4);
    for (let change = isVaried ? random.between(0, 3) : 0; change > 0; change--) {
      const leader = world.leader() ?? "";
      // Send a request that may never reach any node but this leader.
      void clerk.get("log");
      world.kill(leader, "process");
      await append(random.between(1, 3));
      await world.start(leader);
      await world.until("a leader", () => world.leader() !== null);
      await append(random.between(1, 3));
    }
    // Wait until everything is replicated, and each node has flushed its sync marker (the file that records which
    // writes are durable).
    await world.simulation.sleep(1_000);
    if (isVaried && random.chance(0.5)) {
      world.kill(world.names.find((id) => id !== world.leader()) ?? "");
      await append(random.between(1, 3));
      await world.simulation.sleep(1_000);
    }
    for (const id of world.names) world.kill(id);
  }, { timeoutMs: 3_600_000 });
  const images = new Map(world.names.map((id) => [id, world.image(id)]));
  const places = new Map([...images].map(([id, image]) => [id, entryPlaces(image)]));
  // An entry is committed if two of the three nodes have it, because the cluster was idle when it stopped.
  const all = [...new Set([...places.values()].flatMap((own) => [...own.keys()]))].sort((one, other) => one - other);
  const committed = all.filter((index) => [...places.values()].filter((own) => own.has(index)).length >= 2);
  const indexes = [...committed];
  while (isVaried && indexes.length > 4) indexes.splice(random.integer(indexes.length), 1);
  return { seed, images, memberIds, places, committed, indexes: indexes.slice(-4), expected };
}

/**
 * Restarts a stopped cluster with some copies corrupted, and checks the outcome. Bit `4 * node + entry` of the pattern
 * selects a copy.
 */
export async function checkPattern(cluster: StoppedCluster, pattern: number, tally: PatternTally): Promise<void> {
  const world = new MembersWorld(cluster.seed);
  const intact = new Map(cluster.committed.map((index) => [index, 0]));
  for (const [node, id] of world.names.entries()) {
    const places = cluster.places.get(id) ?? new Map<LogIndex, EntryPlace>();
    const damaged: EntryPlace[] = [];
    for (const [slot, index] of cluster.indexes.entries()) {
      const place = places.get(index);
      if (place !== undefined && (pattern & (1 << (4 * node + slot))) !== 0) damaged.push(place);
    }
    // Entries that arrived in one message share a record, and are lost together.
    const isDamaged = ({ file, record }: EntryPlace): boolean =>
      damaged.some((place) => place.file === file && place.record === record);
    for (const place of places.values()) {
      const { index } = place.id;
      if (!isDamaged(place) && intact.has(index)) intact.set(index, (intact.get(index) ?? 0) + 1);
    }
    const image = cluster.images.get(id) ?? new Map();
    world.simulation.process(id).disk.restore(dataDir, withDamagedEntries(image, damaged));
  }
  const isRecoverable = [...intact.values()].every((copies) => copies > 0);
  tally.patterns++;
  const violation = (what: string): void => {
    if (tally.violations.length < 5) {
      const reports = world.reports.slice(-6).join("\n  ");
      tally.violations.push(
        `seed ${cluster.seed}, pattern ${pattern.toString(2).padStart(12, "0")}: ${what}\n  ${reports}`,
      );
    }
  };
  try {
    await world.simulation.run(async () => {
      await world.startAll();
      if (isRecoverable) await checkRecovered(world, cluster, tally, violation);
      else await checkRefused(world, tally, violation);
    }, { timeoutMs: 3_600_000 });
  } catch (error) {
    violation(error instanceof Error ? error.message : String(error));
  }
}

async function checkRecovered(
  world: MembersWorld,
  { expected, memberIds }: StoppedCluster,
  tally: PatternTally,
  violation: (what: string) => void,
): Promise<void> {
  for (const [id, { message }] of world.refusals) return violation(`${id} was refused: ${message}`);
  for (const id of world.names) await world.untilMember(id);
  for (const value of await world.values("log")) {
    if (value !== expected) return violation(`found "${value}", expected "${expected}"`);
  }
  const isReplaced = world.names.some((id) => world.status(id)?.memberId !== memberIds.get(id));
  if (isReplaced) tally.replaced++;
  else tally.repaired++;
}

async function checkRefused(
  world: MembersWorld,
  tally: PatternTally,
  violation: (what: string) => void,
): Promise<void> {
  await world.simulation.sleep(5_000);
  const leader = world.leader();
  if (leader !== null) return violation(`${leader} leads although it lacks a committed entry`);
  const { size } = world.refusals;
  if (size < 2) return violation(`only ${size} nodes refused to start`);
  for (const [id, { message }] of world.refusals) {
    const isExplained = /wal-\d+\.log is damaged at offset \d+/.test(message) &&
      /no intact copy was found/.test(message) &&
      message.includes(`balsa disk verify ${dataDir}`);
    if (!isExplained) return violation(`${id} was refused with: ${message}`);
  }
  tally.refused++;
}

/** Returns a tally of zero patterns. */
export function emptyTally(): PatternTally {
  return { patterns: 0, repaired: 0, replaced: 0, refused: 0, violations: [] };
}

/** Checks the patterns `from`, `from + step` and so on, all on the same cluster. */
export async function runPatterns(seed: number, isVaried: boolean, from: number, step: number): Promise<PatternTally> {
  const cluster = await stoppedCluster(seed, isVaried);
  const tally = emptyTally();
  for (let pattern = from; pattern < patternCount; pattern += step) await checkPattern(cluster, pattern, tally);
  return tally;
}

/** Sums tallies. */
export function addPatterns(tallies: readonly PatternTally[]): PatternTally {
  const sum = emptyTally();
  for (const tally of tallies) {
    for (const count of ["patterns", "repaired", "replaced", "refused"] as const) sum[count] += tally[count];
    sum.violations.push(...tally.violations);
  }
  return sum;
}
