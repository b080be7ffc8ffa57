/**
 * Lab 3C of MIT 6.5840: clients keep proposing while servers crash, restart and disconnect.
 *
 * @module
 */
import { electionTimeoutMs } from "../harness/lab_cluster.ts";
import type { LabCase } from "../harness/lab_test_case.ts";
import type { RaftCluster } from "../harness/raft_cluster.ts";
import { demand } from "../harness/world.ts";
import { raftCase } from "./raft_case.ts";

/** The delays between a client's checks of whether its command is committed, in milliseconds. */
const pausesMs = [10, 20, 50, 100, 200];

/** Proposes commands until stopped. Returns the commands that the client saw committed. */
async function client(cluster: RaftCluster, number: number, isDone: () => boolean): Promise<string[]> {
  const { world } = cluster;
  const seen: string[] = [];
  while (!isDone()) {
    const command = cluster.command();
    let index: number | null = null;
    for (const server of cluster.everyone) {
      if (!cluster.isUp(server)) continue;
      index = (await cluster.start(server, command))?.index ?? index;
    }
    if (index === null) {
      await world.sleep(79 + number * 17);
      continue;
    }
    for (const pauseMs of pausesMs) {
      const committed = cluster.committed(index);
      if (committed.count > 0) {
        if (committed.command === command) seen.push(command);
        break;
      }
      await world.sleep(pauseMs);
    }
  }
  return seen;
}

/** Disconnects, restarts and crashes servers at random. */
async function churn(cluster: RaftCluster): Promise<void> {
  const { world } = cluster;
  const { random } = world;
  for (let step = 0; step < 20; step++) {
    if (random.chance(0.2)) cluster.disconnect(random.pick(cluster.everyone));
    if (random.chance(0.5)) {
      const server = random.pick(cluster.everyone);
      if (!cluster.isUp(server)) await cluster.boot(server);
      cluster.connect(server);
    }
    if (random.chance(0.2)) await cluster.crash(random.pick(cluster.everyone));
    // This pause is long enough for some commands to commit, but short enough that the next fault interrupts other
    // commands.
    await world.sleep(0.7 * electionTimeoutMs);
  }
}

async function scenario(cluster: RaftCluster): Promise<void> {
  const { world } = cluster;
  let isDone = false;
  const clients = [0, 1, 2].map((number) => client(cluster, number, () => isDone));
  await churn(cluster);

  await world.sleep(electionTimeoutMs);
  world.setReliable(true);
  for (const server of cluster.everyone) {
    if (!cluster.isUp(server)) await cluster.boot(server);
    cluster.connect(server);
  }
  isDone = true;
  const seen = (await Promise.all(clients)).flat();
  await world.sleep(electionTimeoutMs);

  const last = await cluster.one(cluster.command(), 5, true);
  const log = new Set<string | null>();
  for (let index = 1; index <= last; index++) log.add(await cluster.wait(index, 5, null));
  const missing = seen.filter((command) => !log.has(command));
  demand(
    missing.length === 0,
    `${missing.length} of the ${seen.length} commands that clients saw committed are missing from the log`,
  );
  demand(seen.length > 0, "no client saw any command committed");
}

/** The two churn tests. */
export const raft3CChurn: readonly LabCase[] = [
  raftCase("TestReliableChurn3C", 5, scenario, { seeds: 3 }),
  raftCase("TestUnreliableChurn3C", 5, scenario, { seeds: 3, isReliable: false }),
];
