/**
 * Finds the segments of the log that a snapshot covers, from their headers alone; see `deferred_check.ts`.
 *
 * @module
 */
import type { LogIndex } from "../core/types.ts";
import type { FileSystem } from "../common/ports/file_system.ts";
import { hasPreamble, magics, preambleBytes, readRecord, recordTypes } from "./record.ts";
import { readSegmentHeader, type SegmentInfo } from "./wal.ts";
import { segmentName } from "./file_names.ts";

/** A segment without entries after the snapshot. */
export interface CoveredSegment extends SegmentInfo {
  /** The checksum of its last record, according to the next segment. */
  readonly lastChecksum: number;
}

/** More than a segment's preamble and header take, in bytes. */
const headBytes = 1024;

/**
 * Returns the segments that `Wal.removeThrough(index)` would delete, so that recovery can begin after them. `numbers`
 * are consecutive. Stops before an unreadable header, which recovery then reports.
 */
export async function coveredSegments(
  fileSystem: FileSystem,
  directoryId: string,
  numbers: readonly number[],
  index: LogIndex,
): Promise<CoveredSegment[]> {
  const covered: CoveredSegment[] = [];
  let previous: SegmentInfo | null = null;
  for (const number of numbers) {
    const file = await fileSystem.open(segmentName(number));
    const head = await file.read(0, headBytes).finally(() => file.close());
    if (!hasPreamble(head, magics.log, fileSystem.directory, segmentName(number))) break;
    const reading = readRecord(head, preambleBytes, preambleBytes, null);
    if (reading.kind === "bad" || reading.record.type !== recordTypes.segmentHeader) break;
    const header = readSegmentHeader(reading.record.payload);
    if (header.directoryId !== directoryId || header.number !== number || header.base.index > index) break;
    if (previous !== null) covered.push({ ...previous, lastChecksum: reading.record.previousChecksum });
    previous = { number, base: header.base };
  }
  return covered;
}
