/** Tests `--data` in place of `--servers`. */
import { assertEquals, assertMatch } from "@std/assert";
import { cpSync } from "node:fs";
import { KvServer, replicate, ShardServer } from "../../../mod.ts";
import { inspectDataDirectory } from "../../../raft/internal_node.ts";
import { freeAddress, freePorts } from "../../support/free_ports.ts";
import { slow } from "../../support/slow.ts";
import { until } from "../../support/until.ts";
import { run, StoppedStore } from "./stopped_store.ts";

slow.test("--data: commands read and write a store, and its program sees the writes", async () => {
  using store = new StoppedStore();
  await store.create();
  const { dataDir } = store;
  assertEquals(await run(["--data", dataDir, "get", "color"]), { code: 0, results: "blue", notes: "" });
  assertEquals(await store.output("get", "color", "--consistency", "stale"), "blue");
  assertEquals(await store.output("append", "color", "-green"), "");
  assertEquals(JSON.parse(await store.output("export")).value, "blue-green");
  assertEquals(JSON.parse(await store.output("status", "--check", "--json"))[0].keys, 1);

  await using server = await KvServer.start({ dataDir, listen: "none" });
  await using clerk = server.clerk();
  assertEquals(await clerk.get("color"), "blue-green");
});

slow.test("--data: saves a backup, and opens its restore without activating it", async () => {
  using store = new StoppedStore();
  using restored = new StoppedStore();
  await store.create();
  await store.output("snapshot", "save", `${store.root}/backup`);
  await restored.output("snapshot", "restore", `${store.root}/backup`);
  await restored.output("append", "color", "-green");
  // An active successor would stop a working original at its next start, instead of waiting for it.
  assertEquals((await inspectDataDirectory(restored.dataDir)).meta?.origin?.isBegun, false);

  await using server = await KvServer.start({ dataDir: restored.dataDir, listen: "none" });
  await using clerk = server.clerk();
  assertEquals(await clerk.get("color"), "blue-green");
});

Deno.test("--data: a typo creates nothing", async () => {
  using store = new StoppedStore();
  for (const words of [["put", "a", "b"], ["shell"], ["snapshot", "save", `${store.root}/backup`]]) {
    await store.assertRefused(/Cannot read directory/, words);
  }
  Deno.mkdirSync(store.dataDir);
  await store.assertRefused(/holds no store/);
  Deno.writeTextFileSync(`${store.dataDir}/meta`, "a file of the user");
  await store.assertRefused(/meta/);
});

slow.test("--data: refuses a member of a larger cluster, until it is recovered", async () => {
  using store = new StoppedStore();
  const peers = { n1: freeAddress(), n2: freeAddress() };
  {
    const dataDir = `${store.root}/other`;
    await using _other = await KvServer.start({ id: "n2", listen: peers.n2, peers, dataDir, onEvent() {} });
    await store.create({ id: "n1", listen: peers.n1, peers });
  }
  await store.assertRefused(/n1 is in a cluster with n2.*--servers.*balsa disk export/);
  assertMatch((await run(["disk", "export", store.dataDir])).results, /blue/);
  await run(["disk", "recover", store.dataDir, "--accept-loss"]);
  assertEquals(await store.output("get", "color"), "blue");
});

slow.test("--data: bootstraps no cluster for a node that waits to join one", async () => {
  using store = new StoppedStore();
  const server = await KvServer.start({
    id: "n2",
    listen: "127.0.0.1:0",
    join: [freeAddress()],
    dataDir: store.dataDir,
  });
  await server.close();
  await store.assertRefused(/n2 has no data yet/);
});

slow.test("--data: refuses the directory of another kind of server", async () => {
  const options = { id: "n1", listen: "127.0.0.1:0", peers: { n1: "127.0.0.1:0" }, onEvent() {} };
  const kinds = {
    "program": (dataDir: string) => replicate({ ...options, dataDir, state: () => ({}), commands: { get: () => 1 } }),
    "shard controller": (dataDir: string) => KvServer.start({ ...options, dataDir, clusterName: "shard-controller" }),
    "shard group": (dataDir: string) =>
      ShardServer.start({ ...options, dataDir, group: 1, controllers: [freeAddress()] }),
  };
  for (const [kind, start] of Object.entries(kinds)) {
    using store = new StoppedStore();
    {
      await using server = await start(store.dataDir);
      await until(() => server.status().role === "leader");
    }
    await store.assertRefused(new RegExp(`which is a .*${kind}`));
  }
});

slow.test("--data: refuses a copy until it is adopted, and a damaged directory", async () => {
  using store = new StoppedStore();
  using copy = new StoppedStore();
  await store.create();
  cpSync(store.dataDir, copy.dataDir, { recursive: true });
  await copy.assertRefused(/is a copy.*balsa disk export.*balsa disk adopt/s);
  assertMatch((await run(["disk", "export", copy.dataDir])).results, /blue/);
  await run(["disk", "adopt", copy.dataDir]);
  assertEquals(await copy.output("get", "color"), "blue");

  Deno.truncateSync(`${store.dataDir}/wal-000000000001.log`, 10);
  await store.assertRefused(/balsa disk verify/);
  Deno.removeSync(`${store.dataDir}/meta`);
  await store.assertRefused(/meta file is missing.*balsa disk verify/);
});

slow.test("--data: reports a write that a crash has interrupted", async () => {
  using store = new StoppedStore();
  await store.create();
  Deno.writeTextFileSync(`${store.dataDir}/wal-000000000001.log`, "half a record", { append: true });
  const { code, results, notes } = await run(["get", "color", "--data", store.dataDir]);
  assertEquals([code, results], [0, "blue"], notes);
  assertMatch(notes, /^balsa: Dropped \d+ bytes at the end of wal-/);
});

slow.test("--data: is no setting, overrides the setting servers, and excludes that flag", async () => {
  using store = new StoppedStore();
  await store.create();
  const { dataDir, root } = store;
  await using server = await KvServer.start({ dataDir, listen: "127.0.0.1:0" });
  Deno.writeTextFileSync(`${root}/node.toml`, `data = '${dataDir}'\nservers = "${server.address}"`);
  const environments = [{ BALSA_DATA: dataDir, BALSA_SERVERS: server.address }, { BALSA_CONFIG: `${root}/node.toml` }];
  for (const variables of environments) {
    for (const words of [["get", "color"], ["member", "list"], ["snapshot", "save", `${root}/backup`]]) {
      const { code, notes } = await run(words, variables);
      assertEquals(code, 0, notes);
    }
  }
  const get = ["get", "color", "--data", dataDir];
  assertEquals((await run([...get, "--servers", server.address])).code, 2);
  const inUse = await run(get);
  assertEquals(inUse.code, 1);
  assertMatch(inUse.notes, /held by process.*use --servers/s);

  await server.close();
  for (const variables of environments) assertEquals((await run(get, variables)).results, "blue");
  assertEquals((await run(get, { BALSA_CLUSTER: "other", BALSA_TLS_CA: "missing" })).results, "blue");
});

slow.test("--data: a store keeps its names, and its access tokens apply", async () => {
  using store = new StoppedStore();
  await store.create({ id: "db", clusterName: "shop", listen: "127.0.0.1:0", peers: { db: "127.0.0.1:0" } });
  await store.assertRefused(/belongs to node db of cluster shop/, ["get", "color", "--cluster", "other"]);
  const token = await store.output("token", "add", "root", "--admin", "--read");
  const get = ["get", "color", "--data", store.dataDir];
  assertMatch((await run(get)).notes, /requires a token/);
  assertEquals((await run(get, { BALSA_TOKEN: token })).results, "blue");
  await store.output("snapshot", "save", `${store.root}/backup`, "--token", token);
});

slow.test("--data: a full store stays full until keys are deleted", async () => {
  using store = new StoppedStore();
  await store.create({ quotaBytes: 1024 * 1024 });
  const value = "x".repeat(600_000);
  await store.output("put", "one", value);
  assertMatch((await run(["put", "two", value, "--data", store.dataDir])).notes, /full|quota/);
  await store.output("del", "one");
  await store.output("put", "two", value);
});

slow.test("--data: commands that need a running node are refused", async () => {
  using store = new StoppedStore();
  await store.create();
  for (const line of ["upgrade finish", `member move n1 ${freeAddress()}`, "member remove n1", "watch"]) {
    const { code, notes } = await run([...line.split(" "), "--data", store.dataDir]);
    assertMatch(notes, /with --data: start the node/);
    assertEquals(code, 2);
  }
});

slow.test("start and shards start create no cluster inside a store", async () => {
  using store = new StoppedStore();
  await store.create();
  for (const words of [["start"], ["shards", "start"]]) {
    await store.assertRefused(/data directory of a node.*balsa shell --data/, [...words, "--port", `${freePorts(1)}`]);
  }
});
