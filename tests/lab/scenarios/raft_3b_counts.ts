/**
 * Lab 3B of MIT 6.5840 ("the course"): concurrent proposals, and how many RPCs and bytes it takes to commit a command.
 *
 * @module
 */
import { electionTimeoutMs } from "../harness/lab_cluster.ts";
import type { RaftCluster } from "../harness/raft_cluster.ts";
import { demand, LabFailure } from "../harness/world.ts";
import { raftCase } from "./raft_case.ts";

const rpcBytes = raftCase("TestRPCBytes3B", 3, async (cluster) => {
  const { world } = cluster;
  await cluster.one(cluster.command(), 3, false);
  const before = world.traffic().bytes;
  let payload = 0;
  for (let index = 2; index <= 11; index++) {
    const command = cluster.command().padEnd(5_000, "x");
    const got = await cluster.one(command, 3, false);
    demand(got === index, `got index ${got}, expected ${index}`);
    payload += command.length;
  }
  const bytes = world.traffic().bytes - before;
  demand(bytes <= 3 * payload + 50_000, `too many bytes: ${bytes} for ${payload} bytes of commands`);
});

/**
 * Runs `attempt` up to five times, as the course does. An attempt returns false if the term changed while it ran, and
 * is then retried.
 */
async function retryUntilTermIsStable(
  cluster: RaftCluster,
  attempt: (leader: number) => Promise<boolean>,
): Promise<void> {
  for (let tries = 0; tries < 5; tries++) {
    if (tries > 0) await cluster.world.sleep(3_000);
    if (await attempt(await cluster.checkOneLeader())) return;
  }
  throw new LabFailure("the term changed too often");
}

const concurrentStarts = raftCase("TestConcurrentStarts3B", 3, async (cluster) => {
  await retryUntilTermIsStable(cluster, async (leader) => {
    const first = await cluster.start(leader, cluster.command());
    if (first === null) return false;
    const commands = Array.from({ length: 5 }, () => cluster.command());
    const starts = await Promise.all(commands.map((command) => cluster.start(leader, command)));
    const indexes = starts.flatMap((started) => started?.term === first.term ? started.index : []);
    if (cluster.everyone.some((server) => cluster.state(server).term !== first.term)) return false;
    const applied = new Set<string>();
    for (const index of indexes) {
      const command = await cluster.wait(index, 3, first.term);
      if (command === null) return false;
      applied.add(command);
    }
    const missing = commands.filter((command) => !applied.has(command));
    demand(missing.length === 0, `commands ${missing.join(", ")} were proposed but not applied`);
    return true;
  });
});

/** The RPC budget for agreeing on 10 commands. Each of the three servers gets one RPC per command, plus a few extra. */
const maxAgreementRpcs = (10 + 1 + 3) * 3;

/**
 * Proposes 12 commands in one term, waits until 10 of them are applied, and checks the RPC count. Returns false if the
 * term changed.
 */
async function countAgreement(cluster: RaftCluster, leader: number): Promise<boolean> {
  const { world } = cluster;
  const before = world.traffic().rpcs;
  const first = await cluster.start(leader, cluster.command());
  if (first === null) return false;
  const commands: string[] = [];
  for (let count = 1; count < 12; count++) {
    const command = cluster.command();
    const started = await cluster.start(leader, command);
    if (started === null || started.term !== first.term) return false;
    demand(started.index === first.index + count, `command ${count} got the index ${started.index}`);
    commands.push(command);
  }
  for (const [at, command] of commands.slice(0, 10).entries()) {
    const applied = await cluster.wait(first.index + 1 + at, 3, first.term);
    if (applied === null) return false;
    demand(applied === command, `wrong command ${applied} at ${first.index + 1 + at}, expected ${command}`);
  }
  if (cluster.everyone.some((server) => cluster.state(server).term !== first.term)) return false;
  const rpcs = world.traffic().rpcs - before;
  demand(rpcs <= maxAgreementRpcs, `too many RPCs (${rpcs}, at most ${maxAgreementRpcs}) for 12 commands`);
  return true;
}

const count = raftCase("TestCount3B", 3, async (cluster) => {
  const { world } = cluster;
  const bootstrapRpcs = world.traffic().rpcs;
  await cluster.checkOneLeader();
  const electionRpcs = world.traffic().rpcs - bootstrapRpcs;
  demand(
    electionRpcs >= 1 && electionRpcs <= 30,
    `too many or too few RPCs (${electionRpcs}, should be 1 to 30) to elect the first leader`,
  );
  await retryUntilTermIsStable(cluster, (leader) => countAgreement(cluster, leader));
  const before = world.traffic().rpcs;
  await world.sleep(electionTimeoutMs);
  const idleRpcs = world.traffic().rpcs - before;
  demand(idleRpcs <= 60, `too many RPCs (${idleRpcs}, at most 60) for one second of idleness`);
});

/** The 3B tests that this file defines. */
export const raft3BCounts = { rpcBytes, concurrentStarts, count };
