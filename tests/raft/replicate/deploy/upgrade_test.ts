/**
 * Tests the upgrade from cluster version 3. Before the upgrade, log entries contain the commands themselves; the tests
 * call these "old entries". Afterwards, entries contain the changes that commands make. Acknowledged calls must
 * survive, even when the program is edited.
 */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { currentVersion } from "../../../../raft/core/version.ts";
import { Simulation } from "../../../../raft/testing/mod.ts";
import { AppCluster } from "../app_cluster.ts";
import { slow } from "../../../support/slow.ts";
import { type Shop, shop } from "../../../releases/old_disks/programs.ts";
import { restoreOldDisks } from "../../../releases/old_disks/restore.ts";

const ids = ["n1", "n2", "n3"];

const first = shop.commands;
const edited = {
  sell(shop: Shop, quantity: number): number {
    if (quantity > 40) throw new Error("at most 40 each");
    return first.sell(shop, quantity);
  },
};

/** A cluster of three nodes. Each node can run its own version of Balsa and of the program. */
class Shops extends AppCluster<Shop, typeof first> {
  readonly stops = new Map<string, string>();
  readonly messages: string[] = [];
  readonly onEvent = ({ message }: { message: string }): void => void this.messages.push(message);
  /** See `MachineOptions.maxRaftState`. */
  maxRaftState: number | undefined;

  constructor(simulation: Simulation) {
    super(simulation, shop);
  }

  /** Stops the node if it is running, then starts it with the given version and commands. */
  async deploy(id: string, version: number, commands: typeof first, upgradeAfterMs = 0): Promise<void> {
    await this.stop(id);
    const onStopped = (error: Error | null) => error !== null && this.stops.set(id, error.message);
    const { onEvent } = this;
    await this.start(id, {
      version,
      commands,
      upgradeAfterMs,
      maxRaftState: this.maxRaftState,
      onStopped,
      onEvent,
    });
  }

  /** Gives the stopped nodes a log of version 3 with five sales, which leave a stock of 750. */
  restoreOld(): Promise<void> {
    return restoreOldDisks(this.simulation, "five sales of 50, version 3, size 3");
  }

  /** Starts all nodes with this release. */
  async upgrade(): Promise<void> {
    for (const id of ids) await this.deploy(id, currentVersion, first);
  }

  async stocks(): Promise<number[]> {
    return await Promise.all(ids.map((id) => this.server(id).read(({ stock }) => stock)));
  }

  version(id: string): number | undefined {
    return this.server(id).status().clusterVersion;
  }
}

slow.test("upgrade: calls from before and after the upgrade survive, even with an edited program", async () => {
  using simulation = new Simulation({ seed: 1 });
  await simulation.run(async () => {
    const shops = new Shops(simulation);
    await shops.restoreOld();
    await shops.upgrade();
    for (const id of ids) await shops.server(id).call.sell(50);
    assertEquals(await shops.stocks(), [600, 600, 600]);
    // After the first entry that contains changes, each node takes a snapshot that covers the old entries.
    await simulation.sleep(1000);
    for (const id of ids) await shops.deploy(id, currentVersion, edited);
    assertEquals(await shops.stocks(), [600, 600, 600]);
    await assertRejects(() => shops.server("n2").call.sell(50), Error, "at most 40 each");
    assertEquals(await shops.server("n2").call.sell(40), 9);
    assertEquals(Object.fromEntries(shops.stops), {});
  });
});

slow.test("upgrade: if the leader ran old entries with a different program, it stops and the other nodes continue", async () => {
  using simulation = new Simulation({ seed: 2 });
  await simulation.run(async () => {
    const shops = new Shops(simulation);
    await shops.restoreOld();
    // The shorter election timeout makes n3 the leader.
    const timing = { electionTimeoutTicks: 100 };
    for (const id of ["n1", "n2"]) await shops.start(id, { timing, onEvent: shops.onEvent });
    shops.messages.length = 0;
    await shops.deploy("n3", currentVersion, edited);
    void shops.server("n3").call.sell(0).catch(() => {});
    await shops.until("n3 to stop", () => shops.stops.has("n3"));
    assertStringIncludes(shops.messages.join("\n"), "follows n3");
    assertEquals(await shops.server("n1").call.sell(50), 6);
    assertStringIncludes(shops.stops.get("n3") ?? "", "A majority has a different state, so this node stops serving");
    assertEquals(shops.stops.size, 1);
    assertEquals(await shops.server("n2").read(({ stock }) => stock), 700);
  });
});

slow.test("upgrade: a member can be rolled back until all members have run the new release for some time", async () => {
  using simulation = new Simulation({ seed: 3 });
  await simulation.run(async () => {
    const shops = new Shops(simulation);
    for (const id of ids) await shops.deploy(id, currentVersion, first);
    await shops.server("n1").call.sell(1);
    for (const id of ids) await shops.deploy(id, currentVersion + 1, first, 60_000);
    for (let sale = 0; sale < 20; sale++, await simulation.sleep(1000)) await shops.server("n1").call.sell(1);
    assertEquals(shops.version("n1"), currentVersion);
    await shops.deploy("n2", currentVersion, first);
    assertEquals(await shops.server("n2").call.sell(1), 22);
    await shops.deploy("n2", currentVersion + 1, first, 60_000);
    for (let sale = 0; sale < 100; sale++, await simulation.sleep(1000)) await shops.server("n1").call.sell(1);
    assertEquals(shops.version("n1"), currentVersion + 1);
    assertEquals(await shops.stocks(), [878, 878, 878]);
    assertEquals(Object.fromEntries(shops.stops), {});
  });
});

slow.test("upgrade: calls do not wait for a member that is stopped", async () => {
  using simulation = new Simulation({ seed: 5 });
  await simulation.run(async () => {
    const shops = new Shops(simulation);
    await shops.restoreOld();
    for (const id of ["n1", "n2"]) await shops.deploy(id, currentVersion, first);
    await shops.server("n1").call.sell(1);
    const startedMs = simulation.nowMs;
    for (let sale = 0; sale < 100; sale++) await shops.server("n1").call.sell(1);
    assert(simulation.nowMs - startedMs < 3000, `100 calls took ${simulation.nowMs - startedMs} ms`);
  });
});

Deno.test("upgrade: a leader that replays old entries requests the other replicas' digests", async () => {
  using simulation = new Simulation({ seed: 6 });
  await simulation.run(async () => {
    const shops = new Shops(simulation);
    // Without snapshots, every restart replays the old entries.
    shops.maxRaftState = -1;
    await shops.restoreOld();
    await shops.upgrade();
    await shops.server("n1").call.sell(1);
    // The other nodes sent their digests before this restart.
    await shops.deploy("n1", currentVersion, first);
    await shops.server("n1").read(({ stock }) => stock);
    while (shops.server("n1").status().role !== "leader") {
      const leader = ids.find((id) => shops.server(id).status().role === "leader") ?? "n2";
      simulation.network.partition([[leader], ids.filter((id) => id !== leader)]);
      await simulation.sleep(1500);
      simulation.network.heal();
      await simulation.sleep(500);
    }
    assertEquals(await shops.server("n1").call.sell(1), 7);
    assertEquals(shops.version("n1"), currentVersion);
  });
});

slow.test("upgrade: a leader makes progress even if it is the only node that replays old entries instead of loading a snapshot", async () => {
  using simulation = new Simulation({ seed: 7 });
  await simulation.run(async () => {
    const shops = new Shops(simulation);
    await shops.restoreOld();
    shops.maxRaftState = -1;
    await shops.deploy("n1", currentVersion, first);
    shops.maxRaftState = undefined;
    for (const id of ["n2", "n3"]) await shops.deploy(id, currentVersion, first);
    await shops.server("n1").call.sell(1);
    await simulation.sleep(1000);
    // These two nodes start from a snapshot, so they have no digests of earlier states.
    for (const id of ["n2", "n3"]) await shops.deploy(id, currentVersion, first);
    shops.maxRaftState = -1;
    await shops.deploy("n1", currentVersion, first);
    while (shops.server("n1").status().role !== "leader") {
      const leader = ids.find((id) => shops.server(id).status().role === "leader") ?? "n2";
      simulation.network.partition([[leader], ids.filter((id) => id !== leader)]);
      await simulation.sleep(1500);
      simulation.network.heal();
      await simulation.sleep(500);
    }
    assertEquals(await shops.server("n1").call.sell(1), 7);
  });
});
