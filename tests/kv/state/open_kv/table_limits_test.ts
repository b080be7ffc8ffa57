/** The size limit of the table for `Deno.openKv`, and corrupt snapshots of it. */
import { assertEquals, assertThrows } from "@std/assert";
import { encodings } from "../../../../kv/state/open_kv/messages.ts";
import { TableReader } from "../../../../kv/state/open_kv/snapshot.ts";
import type { CborValue } from "../../../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { ShapeError } from "../../../../raft/common/encoding/fields.ts";
import { frameOf } from "../../../../raft/common/encoding/snapshot_frames.ts";
import { Store } from "../../../../kv/state/store.ts";
import { firstVersions } from "../../../../kv/legacy/versions.ts";
import { storeAt } from "../../replica.ts";
import { bytesOf, LocalTable, mutation, write } from "../../connect/store.ts";

Deno.test("table: before cluster version 12, a full table refuses writes that grow it, and accepts the others", () => {
  const local = new LocalTable();
  const store = storeAt(firstVersions.isCompact - 1);
  // This value only claims a length of 2 GiB, so that the test need not allocate and checksum that many bytes.
  const data = Object.defineProperty(new Uint8Array(0), "length", { value: 2 * 1024 ** 3 });
  local.do([mutation("set", "a", bytesOf("old"))]);
  local.table.set("large", { data, encoding: encodings.bytes, version: 1, expiresAtMs: 0 });
  const { digest } = local.table;
  const grow = [mutation("set", "a", bytesOf("new")), mutation("set", "b", bytesOf("new"))];
  assertEquals(local.do(grow, [], store), "The database is full: delete keys first.");
  assertEquals([local.table.size, local.table.digest], [2, digest]);
  assertEquals(local.do([mutation("set", "a", bytesOf("new"))], [], store), 3);
  assertEquals(local.do([mutation("delete", "large")], [], store), 4);
  assertEquals(local.do(grow, [], store), 5);
});

Deno.test("table: only the quota limits it", () => {
  const { table } = new LocalTable();
  const data = Object.defineProperty(new Uint8Array(0), "length", { value: 2 * 1024 ** 3 });
  table.set("large", { data, encoding: encodings.bytes, version: 1, expiresAtMs: 0 });
  const problems = [false, true].map((fits) => {
    const quota = { accounting: new Store().accounting, fits: () => fits };
    return table.write(write([mutation("set", "a", bytesOf("new"))]), { sequence: 2, clusterTimeMs: 1 }, quota).problem;
  });
  assertEquals(problems, ["The database is full: delete keys first.", ""]);
});

Deno.test("table: a snapshot with a key that is not bytes, or a frame after the last one, is rejected", () => {
  const read = (...frames: CborValue[]): void => {
    const [reader, writer] = [new TableReader(), new CborWriter()];
    for (const item of frames) reader.push(frameOf(writer, () => writer.value(item)));
  };
  const bytes = Uint8Array.of(1);
  assertThrows(() => read(["key", bytes, 1, 1, 0]), ShapeError, "must be bytes");
  assertThrows(() => read([bytes, "value", 1, 1, 0]), ShapeError, "must be bytes");
  assertThrows(() => read({ keys: 0, digest: 0 }, [bytes, bytes, 1, 1, 0]), ShapeError, "after its end");
});
