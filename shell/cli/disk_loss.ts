/**
 * How `disk export` and `disk recover` describe the loss in a damaged directory.
 *
 * @module
 */
import type { WrongValues } from "../../kv/internal_node.ts";
import type { DirectoryLoss } from "../../raft/internal_node.ts";

/** Returns lines that say which entries and times are kept, and which are lost. */
export function describeLoss({ keptIndex, keptTimeMs, lastIndex, lastTimeMs, warnings }: DirectoryLoss): string {
  const kept = `Intact: everything up to entry ${keptIndex}${keptTimeMs === null ? "" : ` (${timeOf(keptTimeMs)})`}.`;
  const range = lastIndex === keptIndex + 1 ? `entry ${lastIndex}` : `entries ${keptIndex + 1} to ${lastIndex}`;
  const until = lastTimeMs === null ? "the node stopped" : timeOf(lastTimeMs);
  const lost = lastIndex > keptIndex ? `LOST: ${range}, written from then until ${until}.` : "No known entry is lost.";
  return [kept, lost, ...warnings].join("\n");
}

/** Returns lines that name the snapshots with wrong values, and what cannot be vouched for. */
export function describeWrongValues({ wrongSnapshots, doubts }: WrongValues): string {
  const lines = wrongSnapshots.map(({ name }) => `${name} holds a value that was wrong when it was saved.`);
  if (doubts === null) return [...lines, "The other files supply every value, so that costs nothing."].join("\n");
  const { keys, mayBeMore, hasWrongOpenKvEntry, mayLackWrites } = doubts;
  for (const key of keys) lines.push(`WRONG: the value of ${JSON.stringify(key)}`);
  if (keys.length > 0) {
    lines.push('Such a value is kept as it was found, with "?" for unreadable bytes. Put it again, or delete its key.');
  }
  if (hasWrongOpenKvEntry) lines.push("UNVERIFIED: the entries of Deno KV. At least one of them was wrong.");
  if (mayLackWrites) {
    lines.push(
      "UNVERIFIED: the latest writes while the store was full. A wrong value can take more of the quota, so those " +
        "that barely fitted may be missing. Check them, and repeat them if needed.",
    );
  }
  if (mayBeMore) {
    lines.push(
      "UNVERIFIED: all other values, because a snapshot's hash identifies only a single wrong one. " +
        "If release 0.9.0 ran on Node 25.4 or later, only the end of text that is not ASCII can be wrong.",
    );
  } else lines.push("All other values are verified.");
  return lines.join("\n");
}

function timeOf(ms: number): string {
  return new Date(ms).toISOString();
}
