/** Tests that what storage format 6 (cluster version 10) added opens intact in every later release. */
import { assertEquals, assertGreater } from "@std/assert";
import { Clerk, KvServer, MembersClient, ShardClerk, ShardServer } from "../../mod.ts";
import { until } from "../support/until.ts";
import { nonVoters } from "./data/non_voters.ts";
import { address, type Stage, stages } from "./data/stages.ts";
import { StoredData } from "./data/stored_data.ts";
import { releases } from "./releases.ts";

for (const { name: release } of releases.filter(({ clusterVersion }) => clusterVersion >= 10)) {
  Deno.test(`data of ${release}: non-voters stay non-voters, and keep their copies`, async () => {
    await using data = await StoredData.of(release);
    await using stack = new AsyncDisposableStack();
    const servers: KvServer[] = [];
    for (const { id, n } of Object.values(nonVoters)) {
      const node = await data.soleNodeIn("non_voters", id, n);
      servers.push(stack.use(await KvServer.start({ ...node, peers: undefined, join: [address(1)] })));
    }
    // The voter is not running yet, so they know this from their own directories.
    assertEquals(servers.map((server) => server.status().isNonVoter), [true, true]);

    const voter = stack.use(await KvServer.start(await data.soleNodeIn("non_voters", "n1", 1)));
    await using clerk = new Clerk([address(1)], data.client);
    await clerk.put("after", "written");
    for (const key of [...stages, "after"]) assertEquals(await clerk.get(key), "written");
    await until("all nodes to have the same state", () => {
      const states = [voter, ...servers].map((node) => node.status());
      return new Set(states.map(({ lastApplied, hash }) => `${lastApplied} ${hash}`)).size === 1;
    });
    const { members } = await new MembersClient([address(1)], data.client).list();
    assertEquals(members.filter(({ isNonVoter }) => isNonVoter).map(({ name }) => name), ["r1", "r2"]);
  });

  Deno.test(`data of ${release}: a recovered group keeps its fencing tokens, and issues higher ones`, async () => {
    await using data = await StoredData.of(release);
    const tokens = await data.facts<Record<Stage, number>>("recovered_group/facts.json");
    const controllers = [address(1)];
    const controller = await data.soleNodeIn("recovered_group", "c1", 1);
    await using _controller = await KvServer.start({ ...controller, clusterName: "shard-controller" });
    const group = await data.soleNodeIn("recovered_group", "a1", 2);
    await using _group = await ShardServer.start({ ...group, group: 1, controllers });
    await using clerk = new ShardClerk(controllers, data.client);
    for (const stage of stages) assertEquals((await clerk.lockState(stage)).token, tokens[stage]);
    await using lock = await clerk.lock("after");
    assertGreater(lock.token, tokens.snapshot);
  });
}
