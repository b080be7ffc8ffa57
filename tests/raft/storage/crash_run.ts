/**
 * Simulates a power failure before each file operation of a workload that exercises all storage features. Each failure
 * preserves none, all, a prefix or a random subset of the unsynced data. The resulting directory is then opened, and
 * power fails a second time during recovery.
 *
 * @module
 */
import type { Survives } from "../../../raft/testing/disk_directory.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import { found, runWorkload } from "./full_run.ts";
import { openQuickly } from "./quick_open.ts";
import { owner } from "./samples.ts";
import { seededRandom } from "../../support/seeded_random.ts";

type Files = Map<string, Uint8Array>;

/** The results of opening the crash states. */
export interface CrashTally {
  /** Number of crash points. A crash point is a file operation before which power was lost. */
  readonly points: number;
  /** Number of crash states that were opened. */
  readonly states: number;
  /** Number of those crash states that result from a second power failure during recovery. */
  readonly again: number;
  /** The first few states that lost acknowledged data or failed to open. */
  readonly violations: readonly string[];
}

const maxViolations = 5;

/** Opens the directory, and throws unless its state is one of the allowed states. */
export async function checkState(fileSystem: CrashFileSystem, allowed: readonly string[], at: string): Promise<void> {
  try {
    await using storage = await openQuickly({ ...owner, fileSystem });
    await storage.finishVerification();
    const state = await found(storage);
    if (!allowed.includes(state)) throw new Error(`found ${state}, expected ${allowed.join(" or ")}`);
  } catch (error) {
    throw new Error(`${at}: ${error instanceof Error ? error.message : error}`, { cause: error });
  }
}

/**
 * Returns variants of a power failure, in which none, all, a prefix or a random subset of the unsynced data survives.
 */
export function waysToLosePower(
  seed: number,
  random: number,
): { readonly name: string; readonly survives: Survives }[] {
  const ways: { readonly name: string; readonly survives: Survives }[] = [
    { name: "nothing unsynced survives", survives: () => false },
    { name: "everything survives", survives: () => true },
    { name: "names survive", survives: (kind) => kind === "name" },
    { name: "bytes survive", survives: (kind) => kind !== "name" },
  ];
  for (let way = 0; way < random; way++) {
    const next = seededRandom(seed * 1000 + way);
    const share = next();
    ways.push({ name: `a subset survives, seed ${seed}/${way}`, survives: () => next() < share });
    let left = Math.floor(next() * 8);
    ways.push({ name: `a prefix survives, seed ${seed}/${way}`, survives: () => left-- > 0 });
  }
  return ways;
}

/**
 * Opens a subset of the crash states. A crash state is the directory that a power failure leaves behind. Power fails
 * before file operation `index`, `index + count` and so on. Each of these crash points is tried with four fixed
 * variants of a power failure, plus `2 * random` random variants.
 */
export async function runCrashStates(
  share: { readonly index: number; readonly count: number },
  random: number,
): Promise<CrashTally> {
  const fileSystem = new CrashFileSystem();
  const crashes: { readonly files: Files; readonly allowed: readonly string[]; readonly at: string }[] = [];
  let points = 0;
  await runWorkload(fileSystem, (allowed, operation, file) => {
    if (points++ % share.count !== share.index) return;
    for (const { name, survives } of waysToLosePower(points, random)) {
      const at = `crash ${points}, before ${operation} of ${file}, ${name}`;
      crashes.push({ files: fileSystem.afterPowerFailure(survives), allowed, at });
    }
  }, { savesSpares: true });
  const violations: string[] = [];
  const check = async (files: CrashFileSystem, allowed: readonly string[], at: string): Promise<void> => {
    try {
      await checkState(files, allowed, at);
    } catch (error) {
      if (violations.length < maxViolations) violations.push(error instanceof Error ? error.message : String(error));
    }
  };
  let again = 0;
  for (const [slot, { files, allowed, at }] of crashes.entries()) {
    const copy = CrashFileSystem.of(files);
    const second: Files[] = [];
    // Power fails again during every recovery, each time at a different point.
    let until = slot % 17;
    copy.before = () => {
      if (until-- !== 0) return;
      second.push(...waysToLosePower(slot, random).map(({ survives }) => copy.afterPowerFailure(survives)));
    };
    await check(copy, allowed, at);
    again += second.length;
    for (const files of second) await check(CrashFileSystem.of(files), allowed, `${at}, and again in recovery`);
  }
  return { points, states: crashes.length + again, again, violations };
}
