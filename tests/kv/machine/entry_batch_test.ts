/** Where a snapshot's frames of entries end. */
import { assertEquals } from "@std/assert";
import { compactEntriesFrame } from "../../../kv/machine/snapshot.ts";
import { FrameReader } from "../../../raft/common/encoding/snapshot_frames.ts";
import { setThresholds } from "../../support/thresholds.ts";
import { Replica } from "../replica.ts";
import { snapshotOf } from "../snapshots.ts";

/** Returns the number of entries in each frame. An entry counts as 11 bytes more than its value. */
function entriesPerFrame(valueSizes: readonly number[]): number[] {
  const puts = valueSizes.map((size, at) => ({ kind: "put" as const, key: `${at}`, value: "v".repeat(size) }));
  const counts: number[] = [];
  const reader = new FrameReader((item) => {
    const [kind, fields] = item as [unknown, unknown[]];
    if (kind === compactEntriesFrame) counts.push(fields.length / 4);
  });
  reader.push(snapshotOf(new Replica(...puts).machine));
  return counts;
}

Deno.test("EntryBatch: every frame is filled to its limit of bytes or of entries", () => {
  using _limits = setThresholds({ "kvSnapshot.frameBytes": 100, "kvSnapshot.frameEntries": 3 });
  assertEquals(entriesPerFrame([39, 39, 39, 39, 39, 40]), [2, 2, 1, 1]);
  assertEquals(entriesPerFrame([0, 0, 0, 0, 0, 0]), [3, 3]);
  assertEquals(entriesPerFrame([200, 0, 0, 200, 0]), [1, 2, 1, 1]);
});
