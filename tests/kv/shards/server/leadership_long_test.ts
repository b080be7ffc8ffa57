/** A group's new leader needs the controller, so leadership goes to the servers that reach it. */
import { assert, assertEquals } from "@std/assert";
import { KvServer, ShardClerk, ShardController, ShardServer } from "../../../../mod.ts";
import { MembersClient } from "../../../../raft/mod.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { SimulatedCluster } from "../../../support/simulated_cluster.ts";

const listen = "127.0.0.1:7100";
const wrongController = { controllers: ["127.0.0.1:7199"] };

class Group extends SimulatedCluster<ShardServer, { controllers: string[] }, ShardClerk, { timeoutMs: number }> {
  constructor(simulation: Simulation, preferredLeaders: string[]) {
    super(
      simulation,
      {
        start: (options) => ShardServer.start({ group: 1, controllers: [listen], ...options }),
        connect: (_, options) => new ShardClerk([listen], options),
      },
      { preferredLeaders, onEvent() {} },
    );
  }

  async startController(): Promise<void> {
    const node = { id: "c", listen, peers: { c: listen }, dataDir: "data", platform: this.platform("c") };
    await KvServer.start({ ...node, clusterName: "shard-controller", onEvent() {} });
  }

  async restartCutOff(id: string): Promise<void> {
    await this.start(id, wrongController);
    await this.until(`${id} to be ready`, () => this.server(id).status().notReady === "");
  }
}

/** Runs a scenario in a group that serves while n1 is down. */
const test = simulatedTests({
  topic: "group leadership",
  start: (simulation, { preferred }: { preferred: string[] }) => new Group(simulation, preferred),
  async around(group, body) {
    await Promise.all([group.startController(), group.startAll()]);
    await new ShardController([listen], { ...group.platform(), shardCount: 1 }).join({ 1: group.addresses });
    await group.stop("n1");
    const clerk = group.client();
    await clerk.put("key", "before");
    await body(group, clerk);
  },
});

async function assertNoElection(group: Group): Promise<void> {
  const { term } = group;
  await group.simulation.sleep(25_000);
  assertEquals(group.term, term);
}

test("a healthy preferred node leads after 5 s", { preferred: ["n1"] }, async (group, clerk) => {
  await group.start("n1");
  await group.until("n1 to lead", () => group.leader() === "n1", 5_800);
  await clerk.put("key", "after", { timeoutMs: 500 });
});

test(
  "a preferred node waits for the controller, and the group serves meanwhile",
  { preferred: ["n1"] },
  async (group, clerk) => {
    group.kill("c");
    await group.start("n1");
    await assertNoElection(group);
    await clerk.put("key", "after", { timeoutMs: 500 });
    await group.startController();
    await group.until("n1 to lead", () => group.leader() === "n1", 4_000);
  },
);

test(
  "a preferred node that cannot reach the controller gets no transfer",
  { preferred: ["n1"] },
  async (group, clerk) => {
    await group.restartCutOff("n1");
    await assertNoElection(group);
    await clerk.put("key", "after", { timeoutMs: 500 });
  },
);

test("a preferred node that is slow to answer is asked once at a time", { preferred: ["n1"] }, async (group) => {
  await group.restartCutOff("n1");
  await group.simulation.sleep(5_000);
  let frames = 0;
  group.simulation.network.intercept(({ role, to }) => {
    if (role === "member" && to === "n1") frames++;
    return null;
  });
  await group.simulation.sleep(10_000);
  // Asking takes two frames and 4 s, and is followed by a pause of 1 s.
  assert(frames > 0 && frames <= 6, `${frames} frames in 10 s`);
});

test(
  "a leader that cannot reach the controller gives way once, even if preferred",
  { preferred: ["n1"] },
  async (group, clerk) => {
    await group.restartCutOff("n1");
    await new MembersClient(group.addresses, group.platform()).lead("n1");
    await clerk.put("key", "after", { timeoutMs: 8_000 });
    await assertNoElection(group);
  },
);

test(
  "a leader that stops passes over a node that cannot reach the controller",
  { preferred: [] },
  async (group, clerk) => {
    await group.restartCutOff("n1");
    await group.stop(group.leader()!);
    await clerk.put("key", "after", { timeoutMs: 1_000 });
  },
);

test(
  "a leader stays while no node reaches the controller, and when it returns",
  { preferred: [] },
  async (group, clerk) => {
    await group.start("n1");
    group.kill("c");
    await new MembersClient(group.addresses, group.platform()).lead();
    await assertNoElection(group);
    await Promise.all([assertNoElection(group), group.startController()]);
    await clerk.put("key", "after");
  },
);
