/** Tests two things: reading the keys of a snapshot without building a store, and validating a backup schedule. */
import { assertEquals, assertRejects, assertThrows } from "@std/assert";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { validateSchedule } from "../../../raft/rsm/admin/scheduled_backups.ts";
import { ForeignStateError } from "../../../kv/machine/snapshot.ts";
import { entriesIn } from "../../../kv/machine/snapshot_entries.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { frameOf } from "../../../raft/common/encoding/snapshot_frames.ts";
import { NodeOptionsError } from "../../../raft/server/open.ts";
import { snapshotOf } from "../snapshots.ts";

async function keysIn(bytes: Uint8Array): Promise<string[]> {
  return await Array.fromAsync(entriesIn(ReadableStream.from([bytes])), ({ key }) => key);
}

Deno.test("entriesIn: an incomplete snapshot, or a snapshot of another state machine, is rejected", async () => {
  const machine = new KvMachine();
  machine.apply({ kind: "put", key: "a", value: "1" }, { sequence: 1, clusterTimeMs: 0 });
  const snapshot = snapshotOf(machine);
  assertEquals(await keysIn(snapshot), ["a"]);
  await assertRejects(() => keysIn(snapshot.subarray(0, -1)), ShapeError, "cut short");
  const writer = new CborWriter();
  for (const bytes of [new Uint8Array(), frameOf(writer, () => writer.value(["other", 1]))]) {
    await assertRejects(() => keysIn(bytes), ForeignStateError);
  }
});

Deno.test("scheduled backups: an invalid schedule is rejected with an error that names the option", () => {
  validateSchedule({ directory: "backups" });
  const invalid = [{ directory: "" }, { everyMs: 999 }, { everyMs: Infinity }, { keep: 0 }, { keep: 1.5 }];
  for (const options of invalid) {
    const name = `backups.${Object.keys(options)[0]}`;
    assertThrows(() => validateSchedule({ directory: "backups", ...options }), NodeOptionsError, name);
  }
});
