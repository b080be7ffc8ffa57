/** Tests snapshots of one group, and merged snapshots of several groups. */
import { assertEquals, assertRejects, assertThrows } from "@std/assert";
import { groupSlices, GroupSnapshotReader } from "../../../../kv/shards/machine/snapshot.ts";
import { indexOfSnapshot, MergedSnapshot, shardFromSnapshot } from "../../../../kv/shards/backup/merged_snapshot.ts";
import { ShardGroupMachine } from "../../../../kv/shards/machine/machine.ts";
import { ShapeError } from "../../../../raft/common/encoding/fields.ts";
import { configuration, configureAll, Group, threeGroups, transfer } from "../some_groups.ts";

Deno.test("group: a snapshot taken at any moment of a move contains the whole state, and can be restored in chunks of any size", async () => {
  const { one, two, three } = threeGroups();
  const check = async (group: Group): Promise<void> => {
    const all = group.bytes();
    const joined = new Uint8Array(await new Blob(all.map((bytes) => bytes.slice())).arrayBuffer());
    for (const size of [1, 7, 1_000_000]) {
      const copy = new ShardGroupMachine(group.machine.group);
      await copy.restore((async function* () {
        for (let at = 0; at < joined.length; at += size) yield joined.subarray(at, at + size);
      })());
      assertEquals(Array.from(groupSlices(copy.group, copy.state), (slice) => slice.slice()), all);
      assertEquals(copy.digest(), group.machine.digest());
    }
    const reader = new GroupSnapshotReader(group.machine.group);
    reader.push(joined.subarray(0, joined.length - 1));
    assertThrows(() => reader.end(), ShapeError);
    assertThrows(() => new GroupSnapshotReader(group.machine.group + 1).push(joined), ShapeError);
  };
  await check(new Group(1));
  await check(one);
  configureAll([one, two, three], configuration(2, 1, 2));
  await check(one);
  // Shard 1 changes owner twice more before group 2 has fetched it. The snapshot must contain these pending changes.
  configureAll([one, two, three], configuration(3, 1, 3), configuration(4, 1, 2));
  for (const chunk of one.chunks(2, 1, 2, 40)) {
    await check(two);
    two.run({ kind: "install", chunk });
  }
  await check(two);
  for (const group of [one, two, three, new Group(1)]) {
    group.run({ kind: "versions", above: 7 });
    await check(group);
  }
});

/** Concatenates the parts, and yields the result in chunks of `length` bytes. */
async function* cut(parts: Iterable<Uint8Array>, length: number): AsyncGenerator<Uint8Array> {
  const all = new Uint8Array([...parts].flatMap((part) => [...part]));
  for (let at = 0; at < all.length; at += length) yield await Promise.resolve(all.slice(at, at + length));
}

Deno.test("group: a merged snapshot contains each shard once, with the sessions that deduplicate calls in flight", async () => {
  const { one, two, session } = threeGroups();
  configureAll([one, two], configuration(2, 1, 2));
  const merged = new MergedSnapshot();
  const bytes = [merged.begin(7, configuration(2, 1, 2))];
  const add = async (group: Group): Promise<number[]> => {
    bytes.push(...await Array.fromAsync(merged.add(cut(group.bytes(), 11))));
    return [...merged.shards].sort();
  };
  // Shard 1 is moving: neither group serves it.
  assertEquals([await add(one), await add(two)], [[0], [0]]);
  await assertRejects(() => indexOfSnapshot(cut([...bytes, ...new MergedSnapshot().end()], 99)), ShapeError);
  transfer(one, two, 1, 2);
  assertEquals([await add(two), await add(one)], [[0, 1], [0, 1]]);
  bytes.push(...merged.end());
  const { configuration: found, offsets } = await indexOfSnapshot(cut(bytes, 13));
  assertEquals([found.number, [...offsets.keys()]], [2, [0, 1]]);
  const [whole = new Uint8Array()] = await Array.fromAsync(cut(bytes, Infinity));
  const shard = await shardFromSnapshot(cut([whole.subarray(offsets.get(1))], 17));
  assertEquals(
    shard.query([{ kind: "get", key: "k" }]),
    two.machine.query({ shard: 1, queries: [{ kind: "get", key: "k" }] }),
  );
  const command = { kind: "append", key: "k", value: "x".repeat(100) } as const;
  const again = { kind: "batch", session, firstSerial: 1, lowestSerial: 1, commands: [command] } as const;
  const before = shard.store.statistics();
  assertEquals(
    [shard.apply(again, { clusterTimeMs: 2_000 }), shard.store.statistics()],
    [{ kind: "results", results: [1] }, before],
  );
});
