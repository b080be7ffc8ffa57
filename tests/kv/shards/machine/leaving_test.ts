/** A reassigned shard is served until it is frozen; see rule 10 of `kv/shards/machine/moves.ts`. */
import { assertEquals } from "@std/assert";
import { type GroupCommand, groupCommandCodec } from "../../../../kv/shards/commands.ts";
import type { ShardConfiguration } from "../../../../kv/shards/config.ts";
import { configurationToCbor } from "../../../../kv/shards/config_codec.ts";
import { unfinishedMovesOf } from "../../../../kv/shards/controller/configurations.ts";
import { type CborValue, decodeCbor } from "../../../../raft/common/encoding/cbor.ts";
import { FrameReader } from "../../../../raft/common/encoding/snapshot_frames.ts";
import { configuration, Group, known, threeGroups, transfer } from "../some_groups.ts";

const written = "x".repeat(100);

function reassign(groups: readonly Group[], ...configurations: readonly ShardConfiguration[]): void {
  for (const configuration of configurations) {
    for (const group of groups) {
      assertEquals(group.run({ kind: "configure", configuration, isGradual: true }).kind, "accepted");
    }
  }
}

function withLost(next: ShardConfiguration, group: number): ShardConfiguration {
  return { ...next, known: { ...known, [group]: { clusterId: "", servers: ["x:1"], givenUpAt: next.number } } };
}

/** Returns a replica that has restored the group's snapshot. */
async function restored(group: Group): Promise<Group> {
  const replica = new Group(group.machine.group);
  await replica.machine.restore(ReadableStream.from(group.bytes()));
  return replica;
}

Deno.test("a leaving shard is served until its freeze, and its copy has the writes up to then", async () => {
  const { one: first, two, session } = threeGroups();
  reassign([first, two], configuration(2, 2, 2));
  const one = await restored(first);
  assertEquals(one.append(1, session, 2, "y").kind, "results");
  assertEquals(one.machine.copyFor({ shard: 1, frozenAt: 2 }, 2, 2), { shard: 1, frozenAt: 2, to: 2 });
  assertEquals(one.machine.copyFor({ shard: 1, frozenAt: 2 }, 2, 3), "another");
  assertEquals(unfinishedMovesOf(1, one.machine.state).length, 2);
  one.run({ kind: "freeze", shard: 1, frozenAt: 1 });
  assertEquals(one.value(1), `${written}y`);
  one.run({ kind: "freeze", shard: 1, frozenAt: 2 });
  assertEquals([one.append(1, session, 3, "z").kind, one.value(0)], ["elsewhere", ""]);
  transfer(one, two, 1, 2);
  assertEquals(two.value(1), `${written}y`);
});

Deno.test("a shard that is reassigned again before it has moved is served at each station", async () => {
  const { one, two: first } = threeGroups();
  reassign([one, first], configuration(2, 1, 2), configuration(3, 1, 1));
  const two = await restored(first);
  const values = () => [one.value(1), two.value(1)];
  assertEquals(values(), [written, null]);
  one.run({ kind: "freeze", shard: 1, frozenAt: 2 });
  transfer(one, two, 1, 2);
  assertEquals(values(), [null, written]);
  two.run({ kind: "freeze", shard: 1, frozenAt: 3 });
  transfer(two, one, 1, 3);
  one.run({ kind: "freeze", shard: 1, frozenAt: 2 });
  assertEquals(values(), [written, null]);
});

Deno.test("a leaving shard is frozen at once if it has no next owner, or its group is given up or recovered", () => {
  const causes: readonly ((one: Group) => void)[] = [
    (one) => reassign([one], { ...configuration(2, 0, 0), groups: {}, abandoned: [1, 1] }),
    (one) => reassign([one], configuration(2, 1, 2), withLost(configuration(3, 2, 2), 1)),
    (one) => {
      reassign([one], configuration(2, 1, 2));
      one.machine.recovered(2_000);
    },
  ];
  for (const cause of causes) {
    const { one } = threeGroups();
    cause(one);
    assertEquals([one.value(1), one.machine.state.frozen.has("1/2")], [null, true]);
  }
});

Deno.test("a recovered group does not serve an arriving shard that it may have passed on in the lost entries", () => {
  const { one, two } = threeGroups();
  reassign([one, two], configuration(2, 1, 2), configuration(3, 1, 3));
  two.machine.recovered(2_000);
  one.run({ kind: "freeze", shard: 1, frozenAt: 2 });
  transfer(one, two, 1, 2);
  assertEquals([two.value(1), two.machine.state.frozen.has("1/3")], [null, true]);
});

Deno.test("a group that registers a new cluster keeps its deferred moves, and awaits their copies as replacements", () => {
  const { two } = threeGroups();
  reassign([two], configuration(2, 1, 2), configuration(3, 1, 3), configuration(4, 1, 2));
  const registered = { ...known, 2: { clusterId: "recovered", servers: ["b:1"], givenUpAt: 0 } };
  reassign([two], { ...configuration(5, 1, 2), known: registered });
  const incoming = two.machine.state.gaining.get(1);
  assertEquals(incoming?.source, { group: 1, frozenAt: 2, since: 5 });
  assertEquals(incoming?.later, [
    { kind: "reassigned", frozenAt: 3, to: 3 },
    { kind: "gained", source: { group: 3, frozenAt: 4, since: 5 } },
  ]);
});

Deno.test("a shard that starts empty after a loss is not frozen in place of the leaving one that it supersedes", () => {
  const { one } = threeGroups();
  reassign([one], configuration(2, 1, 2), withLost(configuration(3, 1, 1), 2));
  one.run({ kind: "replace", shard: 1, frozenAt: 3, source: null });
  one.run({ kind: "freeze", shard: 1, frozenAt: 2 });
  assertEquals([one.value(1), one.machine.state.frozen.has("1/2")], ["", true]);
});

Deno.test("a leaving shard whose next owner is given up returns with all its writes", () => {
  const { one, session } = threeGroups();
  reassign([one], configuration(2, 1, 2), withLost(configuration(3, 1, 1), 2));
  one.append(1, session, 2, "y");
  one.run({ kind: "replace", shard: 1, frozenAt: 3, source: { group: 1, frozenAt: 2, since: 3 } });
  const { leaving, frozen, gaining } = one.machine.state;
  assertEquals([one.value(1), leaving.size + frozen.size + gaining.size], [`${written}y`, 0]);
});

Deno.test("the log entries and snapshot frames of leaving shards have the documented format", () => {
  const next = configuration(2, 1, 2);
  const entryOf = (command: GroupCommand): CborValue => decodeCbor(groupCommandCodec.encode(command));
  assertEquals(entryOf({ kind: "configure", configuration: next, isGradual: true }), [27, configurationToCbor(next)]);
  assertEquals(entryOf({ kind: "freeze", shard: 1, frozenAt: 2 }), [28, 1, 2]);
  const { one, two } = threeGroups();
  reassign([one, two], next, configuration(3, 1, 3));
  const framesOf = (group: Group, kind: number): CborValue[] => {
    const items: CborValue[] = [];
    const frames = new FrameReader((item) => void items.push(item));
    for (const bytes of group.bytes()) frames.push(bytes);
    return items.filter((item) => Array.isArray(item) && item[0] === kind);
  };
  assertEquals([framesOf(one, 8), framesOf(two, 3)], [[[8, 1, 2, 2]], [[3, 1, [1, 2, 2], [[3, 3, true]]]]]);
});

Deno.test("a recovered group skips the numbers that its shards may have issued", () => {
  const { one } = threeGroups();
  const shards = [...one.machine.state.serving.values()];
  const before = shards.map(({ sequence }) => sequence);
  one.machine.recovered(2_000);
  assertEquals(shards.map(({ sequence }, at) => sequence > before[at]! + 100), [true, true]);
});
