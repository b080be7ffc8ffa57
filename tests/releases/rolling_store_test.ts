/** A store of the last release, with tokens and a collection and without TLS, changes its release node by node. */
import { assertEquals, assertRejects } from "@std/assert";
import { collection } from "../../kv/collections/mod.ts";
import { currentVersion } from "../../raft/core/version.ts";
import { Simulation } from "../../raft/testing/mod.ts";
import type { ReleaseModule } from "../support/last_release.ts";
import { nodeKey } from "../support/node_key.ts";
import { KvCluster } from "../support/simulated_cluster.ts";
import { slow } from "../support/slow.ts";
import { hasHistory, importSources, needingHistory } from "./history.ts";
import { type User, userIndexes } from "./old_disks/programs.ts";
import { lastClusterVersion, lastRelease } from "./releases.ts";

const upgradeAfterMs = 20_000;

// The release's bundle has no collections.
const { test } = hasHistory(lastRelease) ? slow : needingHistory(lastRelease);

test(`a store of ${lastRelease} with tokens and a collection upgrades, goes back, and upgrades for good`, async () => {
  const release = await importSources(lastRelease);
  // Secrets come from the real random number generator.
  using simulation = new Simulation({ seed: 1, guard: false });
  const cluster = new KvCluster(simulation, { nodeKey, upgradeAfterMs, maxRaftState: 2_000 });
  const statuses = () => [...cluster.servers.values()].map((server) => server.status());
  const versions = () => [...new Set(statuses().map(({ clusterVersion }) => clusterVersion))];

  await simulation.run(async () => {
    await cluster.startAll({ release });
    const { network, clock, random } = cluster.platform();
    const ports = { network, clock, random };
    await new release.Clerk(cluster.addresses, ports).put("started", "");
    const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };
    const token = await new release.TokensClient(cluster.addresses, ports).add(ops);
    const oldMembers = new release.MembersClient(cluster.addresses, { network, clock, token });
    const oldUsers = release.collection(
      new release.Clerk(cluster.addresses, { ...ports, token }),
      "users",
      userIndexes,
    );
    const newUsers = () => collection(cluster.client("client", { token }), "users", userIndexes);
    const stored: User[] = [];

    /** Writes with a client, checks all that is stored, and waits until the replicas agree. */
    async function use(users: typeof oldUsers): Promise<void> {
      const age = stored.length;
      const user = { id: `user ${age}`, email: `${age}@x`, age };
      await users.insert(user);
      stored.push(user);
      assertEquals((await assertRejects(() => users.insert({ email: "0@x" }))).code, "taken");
      assertEquals<unknown>((await users.list({ index: "byAge" })).records, stored);
      assertEquals((await assertRejects(() => cluster.client("anonymous").get("started"))).code, "forbidden");
      await cluster.until("equal replicas", () => {
        return new Set(statuses().map(({ lastApplied, hash }) => `${lastApplied} ${hash}`)).size === 1;
      });
    }

    /** Each node serves as a follower and as the leader. A new client needs an upgraded leader for its token. */
    async function deploy(release: ReleaseModule | undefined): Promise<void> {
      for (const id of cluster.ids) {
        await cluster.stop(id);
        await cluster.start(id, { release });
        await use(oldUsers);
        await oldMembers.lead(id);
        await use(oldUsers);
        if (release === undefined) await use(newUsers());
        assertEquals(versions(), [lastClusterVersion]);
      }
    }

    await use(oldUsers);
    await deploy(undefined);
    await deploy(release);
    await simulation.sleep(2 * upgradeAfterMs);
    await deploy(undefined);
    await cluster.until("the switch", () => versions().join() === `${currentVersion}`, 2 * upgradeAfterMs);
    for (const users of [oldUsers, newUsers()]) await use(users);
    await cluster.stopAll();
    await cluster.startAll();
    await use(newUsers());
  }, { timeoutMs: 600_000 });
});
