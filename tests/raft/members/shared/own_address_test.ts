/** Tests that a node distinguishes its listen address from its advertised address, at which other nodes reach it. */
import { assertEquals, assertMatch } from "@std/assert";
import { KvServer, type KvServerOptions } from "../../../../kv/mod.ts";
import { recoverDataDirectory } from "../../../../raft/rsm/admin/disk.ts";
import { advertisedAddress, hasLeft } from "../../../../raft/members/shared/own_address.ts";
import { MembersClient, type NodeEvent, type Platform } from "../../../../raft/mod.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { onHost } from "../../../support/host_network.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { dataDir, SimulatedCluster } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";

const ips = { n1: "10.0.0.1", n2: "10.0.0.2", n3: "10.0.0.3" };
const ids = ["n1", "n2", "n3"] as const;
const names = Object.fromEntries(ids.flatMap((id) => [[`${id}.test`, ips[id]], [`${id}.new`, ips[id]]]));
const peers = { n1: "n1.test:7001", n2: "n2.test:7001", n3: "n3.test:7001" };
const join = Object.values(peers);

/** Three machines with host names. Their nodes listen on all interfaces by default. */
class Hosts extends SimulatedCluster<KvServer, KvServerOptions, MembersClient, unknown> {
  readonly events: NodeEvent[] = [];

  constructor(simulation: Simulation) {
    const seenFrom = (ip: string, platform: Platform): Platform => ({
      ...platform,
      network: onHost(platform.network, ip, names),
    });
    super(
      simulation,
      {
        start: (options) =>
          KvServer.start({ ...options, platform: seenFrom(names[`${options.id}.test`] ?? "", options.platform) }),
        connect: (_addresses, platform) => new MembersClient(join, seenFrom("10.0.0.9", platform)),
      },
      { listen: "0.0.0.0:7001", insecure: true, onEvent: (event) => void this.events.push(event) },
    );
  }

  async bootstrap(): Promise<void> {
    await this.startAll({ peers });
    await this.until("a leader", () => this.leader() !== null);
  }

  /** Returns each member's address in the leader's log. */
  async logged(): Promise<Record<string, string>> {
    return Object.fromEntries((await this.client().list()).members.map(({ name, address }) => [name, address]));
  }

  /** Stops all nodes, empties the disks of n2 and n3, and makes n1 a cluster of its own. */
  async recover(): Promise<void> {
    await this.stopAll();
    for (const id of ["n2", "n3"]) this.simulation.process(id).disk.restore(dataDir, new Map(), true);
    await recoverDataDirectory(dataDir, this.simulation.process("n1").start());
    this.kill("n1");
  }
}

const test = simulatedTests({ start: (simulation) => new Hosts(simulation), limitMs: 300_000 });

Deno.test("the advertised address comes from the options, and from the log only if they have none", () => {
  const wildcard = { listen: "0.0.0.0:0", bound: "0.0.0.0:5" };
  const named = { listen: "a.test:0", bound: "10.0.0.1:5" };
  const rows = [
    [{ ...wildcard, advertise: "b:1", peer: "c:1" }, "log:1", "b:1"],
    [{ ...wildcard, advertise: "[fd00::1]:0" }, "", "[fd00::1]:5"],
    [{ ...named, peer: "c:1" }, "log:1", "c:1"],
    [{ ...wildcard, peer: "c:0" }, "log:1", "c:5"],
    [wildcard, "log:1", "log:1"],
    [{ listen: "[::]:5", bound: "[::]:5" }, "", ""],
    [named, "", "a.test:5"],
    [named, "10.0.0.1:5", "10.0.0.1:5"],
    [{ listen: "localhost:5", bound: "127.0.0.1:5" }, "", "127.0.0.1:5"],
  ] as const;
  assertEquals(rows.map(([sources, logged]) => advertisedAddress(sources, logged)), rows.map((row) => row[2]));
  const ip = { listen: "10.0.0.1:5", bound: "10.0.0.1:5" };
  assertEquals(["a.test:5", "a.test:6", "10.0.0.2:5", ""].map((logged) => hasLeft(logged, ip)), [
    false,
    true,
    true,
    true,
  ]);
  assertEquals([hasLeft("", wildcard), hasLeft("a.test:6", wildcard)], [false, false]);
});

for (const listen of ["0.0.0.0:7001", "10.0.0.1:7001", "n1.test:7001"]) {
  slow(test)(
    `a recovered node keeps its host name when it starts with --join and listens on ${listen}`,
    async (hosts) => {
      await hosts.bootstrap();
      await hosts.recover();
      await hosts.start("n1", { join, listen });
      await hosts.until("n1 to lead", () => hosts.leader() === "n1");
      await hosts.simulation.sleep(3_000);
      for (const id of ["n2", "n3"] as const) {
        await hosts.start(id, { join });
        await hosts.client().add(id, peers[id]);
      }
      assertEquals(await hosts.logged(), peers);
    },
  );
}

test("--advertise gives a recovered node a new address, which appears in the add command that a new node suggests", async (hosts) => {
  await hosts.bootstrap();
  await hosts.recover();
  await hosts.start("n1", { join, advertise: "n1.new:7001" });
  const n2 = await hosts.start("n2", { join, advertise: "n2.new:0" });
  const advice = "balsa member add n2 n2.new:7001 --servers n1.new:7001 ";
  await hosts.until("advice", () => n2.status().waiting.includes(advice));
  await hosts.client().add("n2", "n2.new:7001");
  assertEquals(await hosts.logged(), { n1: "n1.new:7001", n2: "n2.new:7001" });
});

slow(test)("a new advertised address is recorded although the former address still works", async (hosts) => {
  await hosts.bootstrap();
  await hosts.stopAll();
  await Promise.all(ids.map((id) => hosts.start(id, { join, advertise: `${id}.new:7001` })));
  const areNew = async () => Object.values(await hosts.logged()).every((address) => address.includes(".new"));
  await hosts.until("the new addresses", areNew, 60_000);
});

slow(test)("a non-voter's new advertised address is recorded, and it stays a non-voter", async (hosts) => {
  await hosts.start("n1", { peers: { n1: peers.n1 } });
  await hosts.start("n2", { join });
  await hosts.client().add("n2", peers.n2, { voter: false });
  await hosts.stop("n2");
  await hosts.start("n2", { join, advertise: "n2.new:7001" });
  await hosts.until("the new address", async () => (await hosts.logged())["n2"] === "n2.new:7001", 60_000);
  assertEquals((await hosts.client().list()).members.map(({ isNonVoter }) => isNonVoter), [undefined, true]);
});

test("an advertised address that does not work is reported, and not recorded", async (hosts) => {
  await hosts.bootstrap();
  await hosts.stop("n2");
  await hosts.start("n2", { join, advertise: "n2.test:7002" });
  const warning = () => hosts.events.find(({ event }) => event === "addressUnusable")?.message ?? "";
  await hosts.until("a warning", () => warning() !== "", 30_000);
  assertMatch(warning(), /^n2 advertises n2\.test:7002, but the cluster keeps it at n2\.test:7001: no node answers/);
  assertEquals(await hosts.logged(), peers);
});

test("a node without a known address asks for --advertise, and the advertised address is then recorded in the log", async (hosts) => {
  await hosts.start("n1", { peers: { n1: "0.0.0.0:0" } });
  await hosts.until("n1 to lead", () => hosts.leader() === "n1");
  assertEquals(await hosts.logged(), { n1: "" });
  await hosts.stop("n1");
  await hosts.start("n1", { join });
  await hosts.until("advice", () => hosts.events.some(({ message }) => message.endsWith("--advertise HOST:PORT")));
  await hosts.stop("n1");
  await hosts.start("n1", { join, advertise: peers.n1 });
  await hosts.until("the address", async () => (await hosts.logged())["n1"] === peers.n1);
});
