/**
 * Tests disaster recovery for a sharded store, with the commands from docs/shards.md. Either every key stays readable,
 * or the command reports why some keys are not readable.
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { freePorts } from "../../support/free_ports.ts";
import { ShardedProcesses } from "../../support/sharded_processes.ts";
import { until } from "../../support/until.ts";

const keys = Array.from({ length: 60 }, (_, at) => `key ${at}`);

async function writeKeys(store: ShardedProcesses): Promise<void> {
  await using clerk = store.clerk();
  await Promise.all(keys.map((key) => clerk.put(key, key)));
}

/** Asserts that a new client can read all keys. */
async function checkKeys(store: ShardedProcesses): Promise<void> {
  await using clerk = store.clerk();
  assertEquals(await Promise.all(keys.map((key) => clerk.get(key))), keys);
}

Deno.test("shards leave: the last group cannot leave, and any other group can be stopped and wiped once the command returns", async () => {
  await using store = ShardedProcesses.start({ 1: ["a"], 2: ["b"] });
  await store.join(1, "a");
  await writeKeys(store);
  const refused = await store.run("leave", "1");
  assertEquals(refused.code, 1);
  assertStringIncludes(refused.err, "it is the last one, and only its servers have the data");
  await checkKeys(store);
  await store.join(2, "b");
  await store.runOk("leave", "1");
  await store.machines.lose("a");
  await checkKeys(store);
  assertEquals((await store.run("status")).code, 0);
});

Deno.test("shards: a controller restored from an older backup catches up with its groups, and then accepts changes", async () => {
  await using store = ShardedProcesses.start({ 1: ["a"], 2: ["b"], 3: ["d"] });
  const { machines } = store;
  await store.join(1, "a");
  await writeKeys(store);
  await using old = store.clerk();
  await old.get("key 1");
  const backup = `${machines.directory}/backup`;
  await machines.balsaOk("snapshot", "save", backup, ...machines.serversFlag("c"));
  await store.join(2, "b");
  await machines.kill("b");
  await machines.lose("c");
  const peers = machines.peersFlag(["c"]);
  const restore = ["--id", "c", ...peers, "--data", machines.dataDir("c"), "--cluster", "shard-controller"];
  await machines.balsaOk("snapshot", "restore", backup, ...restore);
  store.startController();
  await store.untilListening("c");
  // The restored controller must first learn the newest shard configuration from the groups. Group 2 may be the only
  // group that has it, so the controller accepts no change while group 2 is down.
  const early = await store.run("join", "3", machines.peers.d ?? "", "--timeout", "4000ms");
  assertEquals(early.code === 0, false);
  assertMatch(early.err, /was restored or recovered.*waiting for group 2/s);
  assertEquals((await store.run("status")).code, 1);
  store.startServer(2, "b", machines.peersFlag(["b"]));
  await store.join(3, "d");
  await checkKeys(store);
  assertEquals(await Promise.all(keys.map((key) => old.get(key))), keys);
  const { number, groups } = await store.configuration();
  assertEquals([number, Object.keys(groups)], [3, ["1", "2", "3"]]);
  assertEquals((await store.run("status")).code, 0);
});

Deno.test("shards recover: a controller that has lost its disks recovers its state from the groups, without a backup", async () => {
  await using store = ShardedProcesses.start({ 1: ["a"], 2: ["b"] });
  await store.join(1, "a");
  await writeKeys(store);
  await store.join(2, "b");
  await store.machines.lose("c");
  store.startController();
  await store.untilListening("c");
  await until("the controller", async () => (await store.run("status")).err.includes("no sharded store yet"));
  assertStringIncludes(await store.runOk("recover"), "recovered configuration 2 with 2 groups");
  await checkKeys(store);
  await store.runOk("leave", "1");
  await store.machines.lose("a");
  await checkKeys(store);
});

Deno.test("shards: a group's servers can be added, replaced, moved and made leader as in any cluster, and clients and other groups can still reach them", async () => {
  await using store = ShardedProcesses.start({ 1: ["a", "b", "d"], 2: ["e"] });
  const { machines } = store;
  await store.join(1, "a", "b", "d");
  await writeKeys(store);
  await using old = store.clerk();
  await old.get("key 1");
  const [first = 0, second = 0, third = 0] = freePorts(3);
  await machines.balsaOk("leader", "transfer", ...machines.serversFlag("a", "b", "d"));

  machines.peers.f = `127.0.0.1:${first}`;
  store.startServer(1, "f", ["--join", machines.peers.a ?? ""]);
  await machines.untilLogged("f", /listens on/);
  await machines.balsaOk("member", "add", "f", machines.peers.f, ...machines.serversFlag("a", "b", "d"));
  await machines.balsaOk("member", "remove", "a", ...machines.serversFlag("b", "d", "f"));
  await machines.lose("a");
  // Two servers restart at new addresses, one at a time.
  for (const [name, port] of [["b", second], ["d", third]] as const) {
    await machines.stop(name);
    machines.peers[name] = `127.0.0.1:${port}`;
    store.startServer(1, name, machines.peersFlag(["b", "d", "f"]));
    await machines.untilVoters("b", "d", "f");
  }
  const expected = ["b", "d", "f"].map((name) => machines.peers[name]).sort();
  await until("the configuration to have the new addresses", async () => {
    const { groups } = await store.configuration();
    return groups[1]?.toSorted().join() === expected.join();
  });
  await checkKeys(store);
  assertEquals(await Promise.all(keys.map((key) => old.get(key))), keys);
  // Check that another group also finds the new addresses.
  await store.join(2, "e");
  await store.runOk("leave", "1");
  await machines.lose("b", "d", "f");
  await checkKeys(store);
});
