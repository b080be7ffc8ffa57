/** How a group switches its shards to the charges of cluster version 12. */
import { assertEquals } from "@std/assert";
import { firstVersions } from "../../../../kv/legacy/versions.ts";
import { firstConfiguration } from "../../../../kv/shards/config.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { configuration, configureAll, Group, transfer } from "../some_groups.ts";

const legacy = firstVersions.isCompact - 1;
const legacyCharge = 1 + 2 * 1_000 + 144;
const compactCharge = 1 + 1_002 + 48;

/** Group 1 is at version 11, and has one key in each of three shards. It has frozen shard 2 for group 2. */
function groupsBeforeSwitch(): readonly [Group, Group] {
  const groups = [new Group(1, legacy), new Group(2, legacy)] as const;
  for (const group of groups) group.run({ kind: "countMemory" });
  configureAll(groups, firstConfiguration(3), configuration(1, 1, 1, 1));
  const commands = [{ kind: "put", key: "k", value: `€${"x".repeat(999)}` }] as const;
  for (const shard of [0, 1, 2]) groups[0].run({ kind: "shard", shard, command: { kind: "plain", commands } });
  configureAll(groups, configuration(2, 1, 1, 2));
  return groups;
}

Deno.test("group switch: served shards become compact, a copy does not, and a restored replica agrees", async () => {
  const [one] = groupsBeforeSwitch();
  const copy = one.chunks(2, 2, 2, 100);
  assertEquals(one.machine.stateBytes, 3 * legacyCharge);
  assertEquals([0, 1].map(() => one.machine.usesVersion(currentVersion, 0)), [true, false]);
  const restored = new Group(1);
  await restored.machine.restore(ReadableStream.from(one.bytes()));
  restored.machine.usesVersion(currentVersion, 0);
  for (const group of [one, restored]) {
    assertEquals(group.machine.stateBytes, 2 * compactCharge + legacyCharge);
    assertEquals([group.chunks(2, 2, 2, 100), group.machine.digest()], [copy, one.machine.digest()]);
  }
});

Deno.test("group switch: an arriving shard becomes compact, also if it is passed on at once", () => {
  for (const isPassedOn of [false, true]) {
    const [one, two] = groupsBeforeSwitch();
    two.machine.usesVersion(currentVersion, 0);
    if (isPassedOn) configureAll([one, two], configuration(3, 1, 1, 3));
    transfer(one, two, 2, 2);
    assertEquals([two.machine.stateBytes, two.machine.state.frozen.size], [compactCharge, Number(isPassedOn)]);
  }
});

Deno.test("group switch: a group that still counts encoded bytes then counts memory", () => {
  const { machine } = new Group(1, legacy);
  assertEquals(machine.state.countsMemory, false);
  machine.usesVersion(currentVersion, 0);
  assertEquals(machine.state.countsMemory, true);
});
