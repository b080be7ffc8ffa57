/** A group sums the counts of its shards, which decide when it takes a snapshot. */
import { assertEquals } from "@std/assert";
import { firstConfiguration } from "../../../../kv/shards/config.ts";
import { put, transaction } from "../../state/collections/driver.ts";
import { configuration, configureAll, Group } from "../some_groups.ts";

Deno.test("a group counts each changed key, each command at least once, and the keys that it serves", () => {
  const group = new Group(1);
  configureAll([group], firstConfiguration(2), configuration(1, 1, 1));
  const commands = [transaction([put("a", "1"), put("b", "2"), put("c", "3")]), transaction([])];
  for (const shard of [0, 1]) group.run({ kind: "shard", shard, command: { kind: "plain", commands } });
  assertEquals([group.machine.operationCount, group.machine.itemCount], [8, 6]);
});
