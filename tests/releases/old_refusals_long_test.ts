/** Today's clients recognize how released servers refuse what they do not know, and fall back or advise an upgrade. */
import { assertEquals, assertRejects } from "@std/assert";
import { SingleShardClient } from "../../kv/shards/client/single_shard.ts";
import { Clerk, ClerkError } from "../../mod.ts";
import { GroupLink } from "../../raft/rsm/service/client/channels/group_link.ts";
import { directRoutes } from "../../raft/rsm/service/client/channels/route.ts";
import { settingsOf } from "../../raft/rsm/service/client/contracts/options.ts";
import { KnownMembers } from "../../raft/rsm/service/client/servers/server_choice.ts";
import type { Platform } from "../../raft/server/platform.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import { type Bundle, unpackBundle } from "./bundle.ts";

const address = "127.0.0.1:7001";

type Ports = Pick<Platform, "network" | "clock" | "random">;

/** Registers a test for each release, against a server of that release whose key "k" is "v". */
function test(name: string, releases: readonly string[], body: (clerk: Clerk, ports: Ports) => Promise<void>): void {
  for (const release of releases) {
    Deno.test(`with a server of ${release}, ${name}`, async () => {
      const dir = await Deno.makeTempDir({ prefix: "balsa-old-refusals-" });
      await using stack = new AsyncDisposableStack();
      stack.defer(() => Deno.remove(dir, { recursive: true }));
      const { KvServer }: Bundle = await import(await unpackBundle(release, dir));
      using simulation = new Simulation({ seed: 1 });
      await simulation.run(async () => {
        const platform = simulation.process("n1").start();
        const peers = { n1: address };
        await KvServer.start({ id: "n1", peers, listen: address, dataDir: "data", platform, onEvent() {} });
        const { network, clock, random } = simulation.process("client").start();
        const ports = { network, clock, random };
        await using clerk = new Clerk([address], ports);
        await clerk.put("k", "v");
        await body(clerk, ports);
      });
    });
  }
}

const before02 = ["0.1.0-early", "0.1.0-late"];
const before03 = [...before02, "0.2.0"];

test("an unknown query advises an upgrade", before03, async (clerk) => {
  await assertRejects(() => clerk.getMany(["k"]), ClerkError, "it probably runs an older release, so upgrade it");
});

test("watches with reportsExpiry get plain deletions", [...before03, "0.11.0"], async (clerk) => {
  // Enough for a watch set.
  const watches = Array.from({ length: 20 }, () => clerk.watch({ key: "k" }, { reportsExpiry: true }));
  await Promise.all(watches.map(({ started }) => started));
  const events = Promise.all(watches.map((watch) => watch.next()));
  await clerk.delete("k");
  for (const { value } of await events) {
    assertEquals(value, { kind: "delete", key: "k", index: value.index, isLast: true });
  }
});

test("a txn with a fallback runs without results", before03, async (clerk) => {
  const result = await clerk.txn({ then: [{ kind: "put", key: "k", value: "new" }] }, { fallback: true });
  assertEquals(result, { succeeded: true, results: [] });
  assertEquals(await clerk.get("k"), "new");
});

test("the export of a shard reads a range without TTLs", before02, async (_, ports) => {
  // These bundles have no sharded store. A plain one decodes queries with the same code.
  const routes = directRoutes(new GroupLink(new KnownMembers([address], false), settingsOf(ports)));
  const shard = new SingleShardClient(0, { ...ports, routes });
  const { entries } = await shard.rangeWithTtls({}).finally(() => shard.close());
  assertEquals(entries, [{ key: "k", value: "v", version: 1 }]);
});
