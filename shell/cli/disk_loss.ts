/**
 * How `disk export` and `disk recover` describe the loss in a damaged directory.
 *
 * @module
 */
import type { DirectoryLoss } from "../../raft/internal_node.ts";

/** Returns lines that say which entries and times are kept, and which are lost. */
export function describeLoss({ keptIndex, keptTimeMs, lastIndex, lastTimeMs, warnings }: DirectoryLoss): string {
  const kept = `Intact: everything up to entry ${keptIndex}${keptTimeMs === null ? "" : ` (${timeOf(keptTimeMs)})`}.`;
  const range = lastIndex === keptIndex + 1 ? `entry ${lastIndex}` : `entries ${keptIndex + 1} to ${lastIndex}`;
  const until = lastTimeMs === null ? "the node stopped" : timeOf(lastTimeMs);
  const lost = lastIndex > keptIndex ? `LOST: ${range}, written from then until ${until}.` : "No known entry is lost.";
  return [kept, lost, ...warnings].join("\n");
}

function timeOf(ms: number): string {
  return new Date(ms).toISOString();
}
