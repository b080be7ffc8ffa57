/**
 * Interrupted copies of a directory, which have its spare snapshot. Such a copy must open with all writes of the spare, or
 * be refused, and then a salvage must find them. If it also has the sync marker, it may open only with all writes.
 *
 * @module
 */
import { isCorruptError } from "../../../raft/common/ports/file_system.ts";
import type { EntryId } from "../../../raft/core/types.ts";
import { readDamagedLog } from "../../../raft/storage/damaged_log.ts";
import { metaName, parseSpareName, segmentNumbers, syncMarkerName } from "../../../raft/storage/file_names.ts";
import { readSalvage } from "../../../raft/storage/salvage.ts";
import { spareNames } from "../../../raft/storage/spare_snapshot.ts";
import { CrashFileSystem } from "./crash_file_system.ts";
import {
  crash,
  type Damage,
  type Files,
  openVerified,
  sectorBytes,
  type Shape,
  stateOf,
  type Verdict,
} from "./damage.ts";
import { allEntries } from "./quick_open.ts";

/** Yields each set of files, with one of them cut at each sector. `changed` has all files of the copy. */
export function* interruptedCopies(files: Files): Generator<Damage> {
  const always = [metaName, ...spareNames([...files.keys()])];
  const others = [...files.keys()].filter((name) => name !== "lock" && !always.includes(name));
  for (let subset = 0; subset < 2 ** others.length; subset++) {
    const present = others.filter((_, at) => (subset >> at & 1) === 1);
    const copy = new Map([...files].filter(([name]) => always.includes(name) || present.includes(name)));
    yield { what: `a copy with ${present}`, changed: copy };
    const lacksOnlyMarker = present.length === others.length - 1 && !present.includes(syncMarkerName);
    for (const name of present) {
      const bytes = files.get(name) ?? new Uint8Array(0);
      // Records end at multiples of 8 bytes, so this also cuts the log between any two batches.
      const step = lacksOnlyMarker && segmentNumbers([name]).length > 0 ? 8 : sectorBytes;
      for (let length = 0; length < bytes.length; length += step) {
        const changed = new Map(copy).set(name, bytes.slice(0, length));
        yield { what: `a copy with ${present}, and ${name} cut at ${length}`, changed };
      }
    }
  }
}

/** Opens a copy, and returns the result. */
export async function classifyCopy(shape: Shape, { changed: files }: Damage): Promise<Verdict> {
  const spare = parseSpareName(spareNames([...files.keys()])[0] ?? "");
  if (spare === null) return crash("the directory has no spare");
  const copy = CrashFileSystem.of(files);
  try {
    await using storage = await openVerified(copy, shape.walLimits);
    const found = await stateOf(storage);
    if (shape.allowed.has(found)) return { kind: "whole" };
    const entries = await allEntries(storage);
    const hasSpare = entries.some(({ index, term }) => index === spare.index && term === spare.term);
    const hasMarker = files.get(syncMarkerName) === shape.files.get(syncMarkerName);
    return hasSpare && !hasMarker ? { kind: "dropped" } : { kind: "silent", found };
  } catch (error) {
    return isCorruptError(error) ? await classifyRefusal(copy, spare) : crash(error);
  }
}

/** Checks that neither a repair nor a salvage falls behind the spare. */
async function classifyRefusal(copy: CrashFileSystem, spare: EntryId): Promise<Verdict> {
  const isBehind = ({ index, term }: EntryId): boolean => index < spare.index || term < spare.term;
  const repaired = await readDamagedLog(copy);
  if (repaired !== null && isBehind(repaired.last)) {
    return { kind: "silent", found: `a repair up to entry ${repaired.last.index}` };
  }
  using salvage = await readSalvage(copy);
  if (salvage === null) return crash("the refused copy does not count as damaged");
  const { last } = salvage.newest;
  return isBehind(last) ? { kind: "silent", found: `a salvage up to entry ${last.index}` } : { kind: "refused" };
}
