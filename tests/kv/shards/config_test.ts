/**
 * Tests configuration changes. They are deterministic, distribute the shards evenly and move as few shards as possible.
 * An impossible change leaves the configuration unchanged.
 */
import { assertEquals } from "@std/assert";
import {
  copyAfter,
  firstConfiguration,
  type GroupId,
  groupsOf,
  maxServersPerGroup,
  noGroup,
  type ShardChange,
  type ShardConfiguration,
  shardOf,
} from "../../../kv/shards/config.ts";
import { configurationFromCbor, configurationToCbor } from "../../../kv/shards/config_codec.ts";
import { changeTokens, giveUp, join, leave, move, rebalance } from "../../../kv/shards/config_changes.ts";
import { decodeCbor, encodeCbor } from "../../../raft/common/encoding/cbor.ts";
import { SeededRandom } from "../../../raft/testing/mod.ts";
import { slow } from "../../support/slow.ts";

function changed(change: ShardChange): ShardConfiguration {
  if (change.kind !== "changed") throw new Error(`not changed: ${JSON.stringify(change)}`);
  return change.configuration;
}

function groups(...ids: readonly GroupId[]): Record<GroupId, string[]> {
  return Object.fromEntries(ids.map((id) => [id, [`host${id}:1`]]));
}

function loads(configuration: ShardConfiguration): number[] {
  return groupsOf(configuration).map((group) => configuration.shards.filter((owner) => owner === group).length);
}

/** Returns the minimum number of moves needed to distribute the shards evenly over the new groups. */
function minMoves(before: ShardConfiguration, after: ShardConfiguration): number {
  const counts = groupsOf(after).map((group) => before.shards.filter((owner) => owner === group).length)
    .sort((left, right) => right - left);
  const share = Math.floor(after.shards.length / counts.length);
  const extra = after.shards.length % counts.length;
  const staying = counts.reduce((sum, count, rank) => sum + Math.min(count, share + (rank < extra ? 1 : 0)), 0);
  return after.shards.length - staying;
}

slow.test("configurations: random changes keep the shards evenly distributed, and move as few shards as possible", () => {
  const random = new SeededRandom(1);
  for (const shardCount of [1, 10, 12, 256]) {
    let configuration = firstConfiguration(shardCount);
    for (let step = 0; step < 300; step++) {
      const present = groupsOf(configuration);
      const id = 1 + random.integer(20);
      const before = configuration;
      const draw = random.next();
      if (draw < 0.2 && present.length > 0) {
        const change = move(configuration, random.integer(shardCount), random.pick(present));
        if (change.kind === "changed") configuration = change.configuration;
        assertEquals(before.shards.filter((owner, shard) => owner !== configuration.shards[shard]).length <= 1, true);
        continue;
      }
      configuration = changed(
        present.includes(id) ? leave(configuration, [id]) : join(configuration, groups(id)),
      );
      assertEquals(configuration.number, before.number + 1);
      if (groupsOf(configuration).length === 0) {
        assertEquals(configuration.shards.every((owner) => owner === noGroup), true);
        continue;
      }
      const counts = loads(configuration);
      assertEquals(Math.max(...counts) - Math.min(...counts) <= 1, true);
      const moved = configuration.shards.filter((owner, shard) => owner !== before.shards[shard]).length;
      assertEquals(moved, minMoves(before, configuration));
      assertEquals(configurationFromCbor(decodeCbor(encodeCbor(configurationToCbor(configuration)))), configuration);
    }
  }
});

Deno.test("configurations: the order in which groups are given does not matter", () => {
  const first = firstConfiguration(10);
  const left = changed(join(first, { 3: ["c"], 1: ["a"], 2: ["b"] }));
  const right = changed(join(first, { 1: ["a"], 2: ["b"], 3: ["c"] }));
  assertEquals(left.shards, right.shards);
  assertEquals(left.shards, [1, 1, 1, 1, 2, 2, 2, 3, 3, 3]);
});

Deno.test("configurations: an impossible change is refused with a reason", () => {
  const configuration = changed(join(firstConfiguration(10), groups(1, 2)));
  const before = structuredClone(configuration);
  const refusals: [ShardChange, object][] = [
    [join(configuration, groups(2, 3)), { kind: "alreadyJoined", group: 2 }],
    [join(configuration, {}), { kind: "noGroups" }],
    [join(configuration, { 3: [] }), { kind: "noServers", group: 3 }],
    [leave(configuration, [1, 7]), { kind: "unknownGroup", group: 7 }],
    [leave(configuration, []), { kind: "noGroups" }],
    [move(configuration, 3, 9), { kind: "unknownGroup", group: 9 }],
    [move(configuration, 3, noGroup), { kind: "unknownGroup", group: noGroup }],
    [move(configuration, 10, 1), { kind: "unknownShard", shard: 10 }],
    [move(configuration, 0.5, 1), { kind: "unknownShard", shard: 0.5 }],
    [rebalance(firstConfiguration(10)), { kind: "noGroups" }],
    [rebalance(configuration), { kind: "unchanged", configuration }],
    [move(configuration, 0, configuration.shards[0] ?? 0), { kind: "unchanged", configuration }],
  ];
  for (const [change, expected] of refusals) assertEquals(change, expected as ShardChange);
  for (const group of [noGroup, -1, 1.5, 2 ** 32]) {
    assertEquals(join(configuration, { [group]: ["a:1"] }).kind, "invalidGroup");
  }
  assertEquals(join(configuration, { 3: new Array(maxServersPerGroup + 1).fill("a:1") }).kind, "invalidGroup");
  assertEquals(join(configuration, { 3: [""] }).kind, "invalidGroup");
  assertEquals(configuration, before);
});

Deno.test("configurations: a new owner finds the copy to fetch, even after the last group has left", () => {
  const first = firstConfiguration(4, "store");
  assertEquals(copyAfter(first, 0), null);
  const one = changed(join(first, groups(1, 2), { 1: "ann", 2: "bob" }));
  assertEquals([0, 3].map((shard) => copyAfter(one, shard)), [{ group: 1, frozenAt: 2 }, { group: 2, frozenAt: 2 }]);
  const none = changed(leave(one, [1, 2]));
  assertEquals(none.shards, [0, 0, 0, 0]);
  assertEquals([0, 3].map((shard) => copyAfter(none, shard)), [{ group: 1, frozenAt: 2 }, { group: 2, frozenAt: 2 }]);
  const again = changed(join(none, groups(3)));
  assertEquals([again.abandoned, copyAfter(again, 0)], [null, { group: 3, frozenAt: 4 }]);
  for (const configuration of [first, one, none, again]) {
    assertEquals(configurationFromCbor(configurationToCbor(configuration)), configuration);
  }
});

Deno.test("configurations: group numbers are not reused, and a group that was given up cannot rejoin", () => {
  const one = changed(join(firstConfiguration(4), groups(1, 2), { 1: "ann", 2: "bob" }));
  const left = changed(leave(one, [1]));
  assertEquals(join(left, groups(1), { 1: "eve" }), { kind: "usedNumber", group: 1 });
  assertEquals(changed(join(left, groups(1), { 1: "ann" })).known, one.known);
  const lost = changed(giveUp(one, 1));
  assertEquals([lost.shards, lost.known[1]?.givenUpAt], [[2, 2, 2, 2], 2]);
  assertEquals(join(lost, groups(1), { 1: "ann" }), { kind: "givenUp", group: 1 });
  assertEquals(configurationFromCbor(configurationToCbor(lost)), lost);
  // A group can be given up (declared permanently lost) even after it has left. The last remaining group cannot be
  // given up, because no group could take its shards.
  assertEquals(changed(giveUp(left, 1)).known[1]?.givenUpAt, 3);
  assertEquals(
    [giveUp(lost, 1).kind, giveUp(lost, 2).kind, giveUp(lost, 3).kind],
    ["unchanged", "noGroups", "unknownGroup"],
  );
});

Deno.test("configurations: keys are distributed over all shards, deterministically", () => {
  assertEquals(["", "a", "color", "k1"].map((key) => shardOf(key, 12)), [1, 4, 4, 9]);
  const counts = new Array<number>(16).fill(0);
  for (let number = 0; number < 16_000; number++) {
    const shard = shardOf(`key ${number}`, 16);
    counts[shard] = (counts[shard] ?? 0) + 1;
  }
  assertEquals(counts.every((count) => count > 800 && count < 1200), true);
});

Deno.test("configurations: access tokens survive changes to the groups, and can only be changed while a group exists", () => {
  const first = firstConfiguration(4);
  const rights = { read: false, write: false, admin: true, prefix: null };
  const ops = { kind: "add", name: "ops", hash: "7f".repeat(32), ...rights } as const;
  assertEquals(changeTokens(first, ops), { kind: "noGroups" });
  let configuration = changed(changeTokens(changed(join(first, groups(1, 2))), ops));
  assertEquals(changeTokens(configuration, ops).kind, "unchanged");
  assertEquals(changeTokens(configuration, { kind: "remove", name: "app" }).kind, "invalidToken");
  configuration = changed(leave(changed(giveUp(changed(move(configuration, 0, 2)), 1)), [2]));
  assertEquals(changeTokens(configuration, { kind: "remove", name: "ops" }), { kind: "noGroups" });
  const { kind: _, ...kept } = ops;
  assertEquals(configurationFromCbor(configurationToCbor(configuration)).tokens, [kept]);
});
