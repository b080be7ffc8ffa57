/**
 * Labs 4A and 4C of MIT 6.5840 ("the course"), 2025: the generic replicated state machine.
 *
 * @module
 */
import type { SubmitOutcome } from "../../../raft/node/pending/errors.ts";
import { type CounterCommand, type CounterInstance, CounterServer } from "../harness/counter_server.ts";
import { electionTimeoutMs, LabCluster } from "../harness/lab_cluster.ts";
import type { LabCase } from "../harness/lab_test_case.ts";
import { CounterProcess } from "../harness/server_processes.ts";
import { demand, LabFailure, type LabWorld } from "../harness/world.ts";

/** A cluster of three counter servers. This class also submits the commands, so the tests need no separate client. */
class CounterCluster extends LabCluster<CounterInstance> {
  /** The number of calls made. */
  operations = 0;
  readonly #maxRaftState: number;

  constructor(world: LabWorld, maxRaftState: number) {
    super(world, 3);
    this.#maxRaftState = maxRaftState;
  }

  protected override startInstance(name: string): Promise<CounterInstance> {
    const options = { world: this.world, name, maxRaftState: this.#maxRaftState };
    return this.world.usesProcesses ? CounterProcess.boot(options) : CounterServer.boot(options);
  }

  /**
   * Tries `servers` in turn, for at most 10 s, until one executes the command. Fails on an unknown outcome, because a
   * retry could execute the command twice.
   */
  async submit(command: CounterCommand, servers: readonly number[] = this.everyone): Promise<number> {
    this.operations++;
    const deadlineMs = this.world.clock.monotonicMs() + 10_000;
    while (this.world.clock.monotonicMs() < deadlineMs) {
      for (const server of servers) {
        if (!this.isConnected(server) || !this.isUp(server)) continue;
        const outcome = await this.instance(server).submit(command);
        if (outcome.kind === "done") return outcome.result;
        demand(outcome.kind === "notDone", `the outcome of command ${command} is unknown: ${JSON.stringify(outcome)}`);
      }
      await this.world.sleep(50);
    }
    throw new LabFailure(`no server has executed command ${command} within 10 s`);
  }

  /** Increments the counter `times` times in sequence. Expects the counter to start at `from`. */
  async count(times: number, from: number): Promise<void> {
    for (let total = from + 1; total <= from + times; total++) {
      const got = await this.submit("inc");
      demand(got === total, `Inc returned ${got}, expected ${total}`);
    }
  }

  /**
   * Waits until the counter equals `total` on at least `servers` servers, and checks that no server's counter is
   * higher.
   */
  async checkTotal(total: number, servers = 3): Promise<void> {
    const agreeing = (): number => this.instances.filter((instance) => instance.total === total).length;
    await this.until(`${servers} servers to have counted to ${total}`, () => agreeing() >= servers);
    demand(this.instances.every((instance) => instance.total <= total), `a server has counted beyond ${total}`);
  }

  /** Waits for a leader among the reachable servers, and returns it. */
  async leader(): Promise<number> {
    const leaders = (): number[] => this.reachable.filter((server) => this.instance(server).isLeader);
    await this.until("a leader", () => leaders().length > 0);
    return leaders()[0] ?? 0;
  }
}

function rsmCase(
  name: string,
  scenario: (cluster: CounterCluster) => Promise<void>,
  maxRaftState = -1,
): LabCase {
  return {
    suite: "rsm",
    name,
    peers: 3,
    seedsInTest: 5,
    run: async (world) => {
      const cluster = new CounterCluster(world, maxRaftState);
      await cluster.bootstrap();
      await scenario(cluster);
      return { operations: cluster.operations };
    },
  };
}

/** Submits a command to one server `count` times concurrently. Returns a promise for each outcome. */
function submitMany(cluster: CounterCluster, server: number, command: CounterCommand, count: number) {
  cluster.operations += count;
  return Array.from({ length: count }, () => cluster.instance(server).submit(command));
}

const leaderPartition = rsmCase("TestLeaderPartition4A", async (cluster) => {
  const { world } = cluster;
  await cluster.submit("inc");
  const leader = await cluster.leader();
  const others = cluster.everyone.filter((server) => server !== leader);
  cluster.partition([leader], others);

  const outcomes: SubmitOutcome<number>[] = [];
  for (const submitted of submitMany(cluster, leader, "dec", 100)) {
    void submitted.then((outcome) => outcomes.push(outcome));
  }
  await cluster.submit("inc", others);
  await world.sleep(1_000);
  demand(outcomes.length === 0, `${outcomes.length} of 100 commands were answered by a leader without a majority`);

  cluster.partition();
  await world.sleep(1_000);
  const answered = outcomes.length;
  demand(answered >= 100, `only ${answered} of 100 commands were answered within 1 s after the partition was healed`);
  demand(outcomes.every(({ kind }) => kind === "notDone"), "a command submitted to a deposed leader was not refused");
  await cluster.checkTotal(2);
});

/** The tests of the RSM suite. */
export const rsmCases: readonly LabCase[] = [
  rsmCase("TestBasic4A", async (cluster) => {
    for (let total = 1; total <= 10; total++) {
      await cluster.count(1, total - 1);
      await cluster.checkTotal(total);
    }
  }),
  rsmCase("TestConcurrent4A", async (cluster) => {
    await cluster.leader();
    await Promise.all(Array.from({ length: 50 }, () => cluster.submit("inc")));
    await cluster.checkTotal(50);
  }),
  rsmCase("TestLeaderFailure4A", async (cluster) => {
    await cluster.count(1, 0);
    const leader = await cluster.leader();
    cluster.disconnect(leader);
    await cluster.count(1, 1);
    cluster.connect(leader);
    await cluster.checkTotal(2);
  }),
  leaderPartition,
  rsmCase("TestRestartReplay4A", async (cluster) => {
    await cluster.count(100, 0);
    await cluster.checkTotal(100);
    await cluster.crashAll();
    await cluster.world.sleep(electionTimeoutMs);
    await cluster.restartAll();
    await cluster.count(1, 100);
    await cluster.checkTotal(101);
  }),
  rsmCase("TestShutdown4A", async (cluster) => {
    const { world } = cluster;
    let returned = 0;
    const leader = await cluster.leader();
    for (const submitted of submitMany(cluster, leader, "null", 100)) void submitted.then(() => returned++);
    // Also submit some commands that can never commit.
    cluster.disconnect(leader);
    for (const submitted of submitMany(cluster, leader, "null", 100)) void submitted.then(() => returned++);
    await world.sleep(20);
    await Promise.all(cluster.instances.map((instance) => instance.shutDown()));
    await cluster.until("all calls to return", () => returned === 200, 11_000);
  }),
  rsmCase("TestRestartSubmit4A", async (cluster) => {
    const { world } = cluster;
    await cluster.count(100, 0);
    await cluster.restartAll();
    await cluster.count(1, 100);
    await cluster.checkTotal(101);
    const submitted = submitMany(cluster, await cluster.leader(), "null", 100);
    await world.sleep(20);
    await Promise.all(cluster.instances.map((instance) => instance.shutDown()));
    await Promise.all(submitted);
    await world.sleep(electionTimeoutMs);
    await cluster.restartAll();
    // The restarted servers replay the old commands. The new call must get its own result, not that of a replayed
    // command.
    await cluster.count(1, 101);
    await cluster.checkTotal(102);
  }),
  rsmCase("TestSnapshot4C", async (cluster) => {
    await cluster.count(100, 0);
    await cluster.checkTotal(100);
    await cluster.refresh();
    const bytes = cluster.raftStateBytes;
    demand(
      bytes <= 2_000,
      `the Raft state is too large: ${bytes} bytes, more than twice the snapshot threshold of 1000`,
    );
    await cluster.restartAll();
    await cluster.refresh();
    demand(
      cluster.instances.every(({ snapshotIndex }) => snapshotIndex > 0),
      "a server has restarted without a snapshot",
    );
    await cluster.count(1, 100);
    await cluster.checkTotal(101);
  }, 1_000),
];
