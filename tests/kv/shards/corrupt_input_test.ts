/** Corrupt configurations, commands, snapshots and backups of a sharded store. */
import { assertEquals, assertRejects, assertThrows } from "@std/assert";
import { shardsBackupOf } from "../../../kv/shards/backup/file.ts";
import { groupCommandCodec } from "../../../kv/shards/commands.ts";
import { backupGroup, clusterNameOf } from "../../../kv/shards/config.ts";
import { configurationFromCbor, configurationToCbor } from "../../../kv/shards/config_codec.ts";
import { GroupSnapshotReader } from "../../../kv/shards/machine/snapshot.ts";
import { indexOfSnapshot, MergedSnapshot } from "../../../kv/shards/backup/merged_snapshot.ts";
import { groupStatusFromReply } from "../../../kv/shards/protocol.ts";
import { BackupError } from "../../../raft/rsm/admin/backup.ts";
import { type CborValue, encodeCbor } from "../../../raft/common/encoding/cbor.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { ShapeError } from "../../../raft/common/encoding/fields.ts";
import { endFrame, frameOf } from "../../../raft/common/encoding/snapshot_frames.ts";
import { encodeSnapshotHeader } from "../../../raft/common/encoding/snapshot_header.ts";
import { configuration } from "./some_groups.ts";

/** The header of a snapshot of group 1, which owns both shards of its store. */
const header: readonly CborValue[] = ["balsa-shards", 4, 1, configurationToCbor(configuration(1, 1, 1)), 0, 0];
const [serving, content, obligation, last] = [1, 4, 5, 6];

function framesOf(...items: readonly CborValue[]): Uint8Array[] {
  const writer = new CborWriter();
  return items.map((item) => frameOf(writer, () => writer.value(item)));
}

async function* streamOf(...chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}

Deno.test("configuration: the number of shards is limited, and each owner must be a member", () => {
  const decode = (shards: number[]) => configurationFromCbor(configurationToCbor(configuration(1, ...shards)));
  assertEquals(decode(new Array(4096).fill(1)).shards.length, 4096);
  assertThrows(() => decode([]), ShapeError, "1 to 4096 shards; it has 0");
  assertThrows(() => decode(new Array(4097).fill(1)), ShapeError, "1 to 4096 shards; it has 4097");
  assertThrows(() => decode([1, 9]), ShapeError, "group 9 owns a shard");
});

Deno.test("group protocol: an unknown command, a chunk of text and a refusal in place of a status are rejected", () => {
  assertThrows(() => groupCommandCodec.decode(encodeCbor([99])), ShapeError, "group command 99 is unknown");
  assertThrows(
    () => groupCommandCodec.decode(encodeCbor([18, 0, 1, 0, "text", true])),
    ShapeError,
    "a byte string expected",
  );
  assertThrows(() => groupStatusFromReply([3, "starting"]), ShapeError, "the server answered 3");
});

Deno.test("group snapshot: a wrong header, and unknown, misplaced or missing frames are rejected", () => {
  const read = (items: readonly CborValue[]): number => {
    const reader = new GroupSnapshotReader(1);
    for (const bytes of [...framesOf(...items), endFrame]) reader.push(bytes);
    return reader.end().serving.size;
  };
  assertEquals(read([header, [serving, 0], [last, 2]]), 1);
  const cases: readonly (readonly [readonly CborValue[], string])[] = [
    [[header.with(0, "other"), [last, 1]], "not a shard group's snapshot"],
    [[header.with(1, 5), [last, 1]], "later version of Balsa: format 5"],
    [[header, [last, 1], [serving, 0]], "after its last frame"],
    [[header, [last, 2]], "should have 2 frames, but it has 1"],
    [[header, [99], [last, 2]], "kind 99 is unknown"],
    [[header, [content, Uint8Array.of(1)], [last, 2]], "a content frame is invalid"],
    [[header, [serving, 0], [content, "text"], [last, 3]], "a byte string expected"],
  ];
  for (const [items, text] of cases) assertThrows(() => read(items), ShapeError, text);
});

Deno.test("backup: a truncated snapshot of a group is not merged", async () => {
  const merged = new MergedSnapshot().add(streamOf(...framesOf(header, [serving, 0])));
  await assertRejects(() => Array.fromAsync(merged), ShapeError, "cut short");
});

Deno.test("backup: the snapshot must contain every shard, and nothing else", async () => {
  const index = (...items: CborValue[]) => indexOfSnapshot(streamOf(...framesOf(header, ...items), endFrame));
  assertEquals((await index([serving, 0], [serving, 1], [last, 3])).offsets.size, 2);
  await assertRejects(() => index([serving, 0], [last, 2]), ShapeError, "lacks shard 1");
  await assertRejects(() => index([obligation, 0, [2, 1, 1]]), ShapeError, "kind obligation is not expected here");
});

Deno.test("backup: a backup of an ordinary cluster, or with an unreadable state, cannot be used", async () => {
  const applied = { index: 1, term: 1 };
  const head = encodeSnapshotHeader({ clusterTimeMs: 0, applied, replicaDigest: null, machineDigest: null });
  const open = (clusterName: string) =>
    shardsBackupOf({
      info: { clusterName, clusterId: "id", last: applied, clusterTimeMs: 0, bytes: 0 },
      chunks: () => streamOf(head, ...framesOf(header, [last, 1]), endFrame),
    }, "file");
  await assertRejects(() => open("orders"), BackupError, "cluster orders, not of a sharded store");
  await assertRejects(
    () => open(clusterNameOf(backupGroup)),
    BackupError,
    "cannot be read (the snapshot lacks shard 0)",
  );
});
