/** The watch of the unstorage driver. */
import { assert, assertEquals } from "@std/assert";
import { unstorageDriver } from "../../../kv/adapters/mod.ts";
import { KvServer, step } from "../../../mod.ts";
import { until } from "../../support/until.ts";
import { FakeCluster } from "../fake_cluster.ts";

Deno.test("unstorageDriver: watch() resolves only once the watch has started", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const open = clerk.watch.bind(clerk);
  let hasStarted = false;
  clerk.watch = (...values) => {
    const watch = open(...values);
    watch.started.then(() => {
      hasStarted = true;
    }, () => {});
    return watch;
  };
  const unwatch = await Object(unstorageDriver(clerk)).watch(() => {});
  assert(hasStarted);
  await unwatch();
});

Deno.test("unstorageDriver: a watch that falls behind reports every key, and continues", async () => {
  await using cluster = await FakeCluster.start(1);
  cluster.machine = cluster.newMachine({ maxEvents: 4, maxArchiveBytes: 0 });
  await using clerk = cluster.clerk();
  const driver = Object(unstorageDriver(clerk));
  await driver.setItem("unchanged", "");
  const events = new Set<string>();
  await driver.watch((event: string, key: string) => events.add(`${event} ${key}`));
  const keys = [..."abcdefghijklmnop"];
  await Promise.all(keys.map((key) => driver.setItem(key, "")));
  await until("every key", () => ["unchanged", ...keys].every((key) => events.has(`update ${key}`)));
  await driver.removeItem("a");
  await until("the removal", () => events.has("remove a"));
  await driver.dispose();
});

Deno.test("unstorageDriver: a watch that falls behind reports the removals in its gap, each once", async () => {
  await using cluster = await FakeCluster.start(1);
  cluster.machine = cluster.newMachine({ maxEvents: 4, maxArchiveBytes: 0 });
  await using clerk = cluster.clerk();
  const driver = Object(unstorageDriver(clerk));
  await Promise.all(["old", "reported"].map((key) => driver.setItem(key, "")));
  const events: string[] = [];
  await driver.watch((event: string, key: string) => events.push(`${event} ${key}`));
  await Promise.all([driver.removeItem("reported"), driver.setItem("new", "")]);
  await until("both changes", () => events.length === 2);
  // One command with more changes than the history holds.
  const puts = [..."abcdefgh"].map((key) => step.put(`unstorage/${key}`, ""));
  await clerk.transaction({ then: [step.delete("unstorage/old"), step.delete("unstorage/new"), ...puts] });
  await until("the last key", () => events.includes("update h"));
  const removals = events.filter((event) => event.startsWith("remove"));
  assertEquals(removals.sort(), ["remove new", "remove old", "remove reported"]);
  await driver.dispose();
});
