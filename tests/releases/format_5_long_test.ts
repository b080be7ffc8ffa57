/** Tests that what storage format 5 (cluster version 9) added opens intact in every later release. */
import { assertEquals } from "@std/assert";
import * as adapters from "../../kv/adapters/mod.ts";
import { CoordinatorServer } from "../../mapreduce/mod.ts";
import { Clerk, KvServer, realPlatform, ShardClerk, ShardController, ShardServer } from "../../mod.ts";
import { ReplicatedStateMachine } from "../../raft/mod.ts";
import { readMeta } from "../../raft/storage/meta.ts";
import { Journal } from "../raft/node/support/journal.ts";
import { until } from "../support/until.ts";
import { readAdapterData } from "./data/adapter_data.ts";
import { incrementOnce, movingKeys, movingServers } from "./data/moving_shards.ts";
import { releases } from "./releases.ts";
import { address } from "./data/stages.ts";
import { StoredData } from "./data/stored_data.ts";

const directoriesByKind = {
  store: "store/n1",
  program: "replicate/r1",
  group: "shards/a1",
  coordinator: "kinds/m1",
  custom: "kinds/j1",
};

for (const { name: release } of releases.filter(({ clusterVersion }) => clusterVersion >= 9)) {
  Deno.test(`data of ${release}: a directory keeps its kind of state machine, and opens for that kind`, async () => {
    await using data = await StoredData.of(release);
    for (const [kind, path] of Object.entries(directoriesByKind)) {
      const { meta } = await readMeta(realPlatform.fileSystem(`${data.directory}/${path}`));
      assertEquals(meta.machineKind, kind);
    }
    // `data_test.ts` opens the other kinds.
    await using coordinator = await CoordinatorServer.start(await data.soleNodeIn("kinds", "m1", 1));
    assertEquals((await coordinator.read({ job: null })).workers.length, 1);
    const machine = new Journal();
    await using custom = await ReplicatedStateMachine.start({ ...await data.soleNodeIn("kinds", "j1", 2), machine });
    await custom.submit("added");
    assertEquals(machine.lines, ["stored", "added"]);
  });

  Deno.test(`data of ${release}: the adapters find their keys`, async () => {
    await using data = await StoredData.of(release);
    await using _server = await KvServer.start(await data.soleNodeIn("adapters", "n1", 1));
    await using clerk = new Clerk([address(1)], data.client);
    assertEquals(
      await readAdapterData(adapters, clerk),
      { keyv: "cached", unstorage: "item", session: { user: "ann" }, hits: 2, runsAgain: false },
    );
  });

  Deno.test(`data of ${release}: a recovered group completes its moves`, async () => {
    await using data = await StoredData.of(release);
    const node = (id: keyof typeof movingServers) => data.soleNodeIn("recovered_move/moving", id, movingServers[id]);
    const controllers = [address(movingServers.c1)];
    await using _controller = await KvServer.start({ ...await node("c1"), clusterName: "shard-controller" });
    await using _first = await ShardServer.start({ ...await node("a1"), group: 1, controllers });
    await using _second = await ShardServer.start({ ...await node("b1"), group: 2, controllers });
    await using control = new ShardController(controllers, data.client);
    await until("the moves to end", async () => {
      const states = (await control.statuses()).map(({ servers }) => servers[0]?.shards.map(({ state }) => state));
      return JSON.stringify(states) === JSON.stringify([2, 6].map((count) => new Array(count).fill("serving")));
    }, { timeoutMs: 60_000 });
    await using clerk = new ShardClerk(controllers, data.client);
    assertEquals(await Promise.all(movingKeys.map((key) => clerk.get(key))), movingKeys.map(() => "1"));
    assertEquals(await incrementOnce(clerk), movingKeys.map(() => 1));
  });
}
