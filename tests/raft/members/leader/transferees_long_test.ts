/** Leadership avoids, and leaves, a node whose log is complete but whose state machine is far behind. */
import { assert, assertEquals } from "@std/assert";
import { countWork } from "../../../../raft/common/hooks/work.ts";
import { MembersClient, ReplicatedStateMachine, type StateMachine } from "../../../../raft/mod.ts";
import { sourceOf } from "../../../../raft/rsm/machine/state_machine.ts";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { simulatedTests } from "../../../support/simulate.ts";
import { SimulatedCluster } from "../../../support/simulated_cluster.ts";

const unitMs = 0.001;
/** How long a slow node needs for the commands that it has missed, or for a snapshot. */
const delayMs = 20_000;
const missedCommands = 1_000;

interface Options {
  readonly isSlow: boolean;
  readonly maxRaftState: number;
}

interface Node extends AsyncDisposable {
  readonly replica: ReplicatedStateMachine<string, null>;
  status(): { role: string; term: number };
}

class Cluster extends SimulatedCluster<Node, Options, MembersClient, unknown> {
  constructor(simulation: Simulation, maxRaftState: number, preferredLeaders: string[]) {
    super(
      simulation,
      {
        async start({ isSlow, ...options }) {
          const machine: StateMachine<string, null> = {
            apply(command) {
              if (isSlow && command === "missed") countWork(delayMs / missedCommands / unitMs);
              return null;
            },
            snapshot: () => sourceOf([]),
            async restore(chunks) {
              await Array.fromAsync(chunks);
              if (isSlow) await sleep(options.platform.clock, delayMs);
            },
          };
          const replica = await ReplicatedStateMachine.start({ ...options, machine });
          return {
            replica,
            status: () => ({ role: replica.status().role, term: replica.status().currentTerm }),
            [Symbol.asyncDispose]: () => replica.close(),
          };
        },
        connect: (addresses, platform) => new MembersClient(addresses, platform),
      },
      { maxRaftState, preferredLeaders, onEvent() {} },
    );
  }

  async submit(command: string): Promise<void> {
    await this.until("a leader", () => this.leader() !== null);
    await this.server(this.leader()!).replica.submit(command);
  }

  /** Restarts n1, which is the first choice among voters with equal logs, and waits until it has the whole log. */
  async delayFirstNode(): Promise<void> {
    await this.stop("n1");
    for (let count = 0; count < missedCommands; count += 50) {
      await Promise.all(Array.from({ length: 50 }, () => this.submit("missed")));
    }
    await this.start("n1", { isSlow: true });
    await this.until("n1 to store the log", () => {
      const { progress, last } = this.server(this.leader()!).replica.status();
      return progress.every(({ matchIndex }) => matchIndex === last.index);
    });
  }
}

/** The log sizes at which a node that was away gets a snapshot, or the entries. */
const maxRaftStates = { "loads a snapshot": 2_000, "applies a backlog": 2 ** 26 };

const test = simulatedTests({
  topic: "transferees",
  cost: { unitMs, maxTurnUnits: Infinity },
  start: (simulation, { maxRaftState, preferred }) => new Cluster(simulation, maxRaftState, preferred),
  async prepare(cluster) {
    await cluster.startAll();
    await cluster.submit("first");
    await cluster.delayFirstNode();
  },
});

for (const [activity, size] of Object.entries(maxRaftStates)) {
  test(
    `a preferred node that ${activity} leads as soon as it has finished`,
    { maxRaftState: size, preferred: ["n1"] },
    async (cluster) => {
      const { term } = cluster;
      const { node } = cluster.server("n1").replica;
      const { index } = node.status().last;
      await cluster.until("n1 to catch up", () => node.appliedIndex >= index, 3 * delayMs);
      assertEquals(cluster.term, term);
      await cluster.until("n1 to lead", () => cluster.leader() === "n1", 1_500);
    },
  );

  const transfers = {
    "a leader that stops": (cluster: Cluster) => cluster.stop(cluster.leader()!),
    "a transfer to any voter": (cluster: Cluster) => cluster.client().lead(),
    async "a leader whose disk hangs"(cluster: Cluster) {
      const leader = cluster.leader()!;
      const { disk } = cluster.simulation.process(leader);
      disk.profile = { ...disk.profile, sync: { minMs: 60_000, maxMs: 60_000 } };
      cluster.server(leader).replica.submit("hangs").catch(() => {});
      await cluster.until("another leader", () => ![leader, null].includes(cluster.leader()));
    },
  };
  for (const [name, transfer] of Object.entries(transfers)) {
    test(`${name} passes over a node that ${activity}`, { maxRaftState: size, preferred: [] }, async (cluster) => {
      const { term } = cluster;
      const able = cluster.leader() === "n2" ? "n3" : "n2";
      await transfer(cluster);
      assertEquals([cluster.leader(), cluster.term], [able, term + 1]);
    });
  }

  test(`a leader that ${activity} gives way`, { maxRaftState: size, preferred: [] }, async (cluster) => {
    await cluster.client().lead("n1");
    await cluster.until("another leader", () => !["n1", null].includes(cluster.leader()), 4_000);
    await cluster.submit("served");
  });
}

test("no leader gives way while all nodes apply a backlog", {
  maxRaftState: maxRaftStates["applies a backlog"],
  preferred: [],
}, async (cluster) => {
  for (const id of cluster.ids) cluster.kill(id);
  await cluster.startAll({ isSlow: true });
  await cluster.until("a leader", () => cluster.leader() !== null);
  const { term } = cluster;
  await cluster.simulation.sleep(delayMs / 2);
  assert(cluster.server(cluster.leader()!).replica.node.appliedIndex < missedCommands);
  assertEquals(cluster.term, term);
});
