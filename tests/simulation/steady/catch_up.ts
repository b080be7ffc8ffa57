/**
 * A follower with an empty disk catches up over a slow link while clients keep writing. The leader takes several
 * snapshots during one transfer.
 *
 * @module
 */
import { Outbox } from "../../../raft/wire/outbox.ts";
import { dataDir } from "../../support/simulated_cluster.ts";
import { Violation } from "../checks/violation.ts";
import type { Load } from "./load.ts";
import type { SteadyCase, SteadyWorld } from "./world.ts";

const [keys, valueBytes] = [200, 4_000];
const stateBytes = keys * valueBytes;
const maxRaftState = stateBytes / 8;
const linkBytesPerSecond = 200_000;
/** The rate of puts that fills the link, and the time that the state alone takes on it. */
const [linkPerSecond, transferMs] = [linkBytesPerSecond / valueBytes, 1_000 * stateBytes / linkBytesPerSecond];

const settings = { servers: { maxRaftState }, thresholds: { "snapshot.chunkBytes": 32 * 1024 } };

/** Scaled down, so that the writes during one transfer exceed them several times. */
const limits = { maxAppendBytes: 10_000, maxUncommittedBytes: 64_000 };

/**
 * Writes take `share` of the link: the catch-up ends after one transfer, and sends little more than it must. The
 * backlog waits on the leader's disk, not in its memory.
 */
export const catchUpUnderLoad: SteadyCase = {
  name: "catch-up",
  ...settings,
  servers: { maxRaftState, limits },
  async run(world) {
    using queues = spyOnSendQueues();
    const share = world.random.between(0.3, 0.7);
    const { leader, follower } = await replaceFollower(world, share);
    const sentBefore = world.bytesSent(leader, follower);
    // A short outage must not cost the follower its progress.
    await world.simulation.sleep(world.random.between(0.2, 1) * transferMs);
    world.simulation.process(follower).pause();
    await world.simulation.sleep(world.random.between(0, 1_000));
    world.simulation.process(follower).resume();
    let sentBytes = 0;
    const size = (): number => {
      if (world.lag > 10) sentBytes = world.bytesSent(leader, follower) - sentBefore;
      return world.lag;
    };
    // The link must carry the state, the tail of the log, and whatever is written meanwhile.
    const factor = 1.75 / (1 - share);
    await world.drains({ name: `entries that ${follower} lacks`, size, tolerated: 10, withinMs: factor * transferMs });
    const transfers = world.events.filter(({ event }) => event === "catchUpStarted").length;
    if (transfers !== 1 || sentBytes > factor * stateBytes) {
      throw new Violation("cost", `${sentBytes} bytes in ${transfers} transfers were sent for ${stateBytes} of state`);
    }
    const request = world.events.find(({ event }) => event === "audit");
    if (request !== undefined) throw new Violation("cost", `the catch-up has caused a request: ${request.message}`);
    // With the default limits, a send queue starts to drop messages at this multiple.
    if (queues.peakBytes > 2 * limits.maxUncommittedBytes) {
      throw new Violation("cost", `${leader} held ${queues.peakBytes} bytes of messages for ${follower} in memory`);
    }
    world.counters.add("follower caught up under load");
  },
};

/**
 * Writes exceed the link: the leader says so, and its disk use stays bounded. Then the follower dies or the writes slow
 * down, and the leader frees what it kept.
 */
export const hopelessCatchUp: SteadyCase = {
  name: "catch-up slower than the writes",
  ...settings,
  async run(world) {
    const { leader, follower, load } = await replaceFollower(world, world.random.between(1.6, 2.5));
    const { disk } = world.simulation.process(leader);
    const diskBytes = (): number => disk.list(dataDir).reduce((sum, name) => sum + disk.bytes(dataDir, name).length, 0);
    const warnings = (): number => world.cluster.server(leader).status().concerns.length;
    // Two snapshots, and the log back to the older one. A third snapshot is being written only for a moment.
    const usualBytes = 2.1 * stateBytes + 4 * maxRaftState;
    const maxBytes = usualBytes + 2.1 * stateBytes + (stateBytes + 3 * maxRaftState);
    for (let round = 0; round < 20; round++) {
      await world.simulation.sleep(transferMs / 10);
      if (diskBytes() > maxBytes) throw new Violation("cost", `${leader} has ${diskBytes()} bytes on disk`);
    }
    if (warnings() === 0) throw new Violation("backlog", `${leader} does not report that ${follower} cannot catch up`);
    const followerSurvives = world.random.chance(0.3);
    if (!followerSurvives) {
      world.cluster.kill(follower, "power");
      // Without further writes, no snapshot frees the files in passing.
      if (world.random.chance(0.5)) load.stop();
    }
    load.perSecond = linkPerSecond / 10;
    await world.drains({ name: "warnings", size: warnings, tolerated: 0, withinMs: 15_000 });
    load.stop();
    await world.drains({ name: `bytes on ${leader}'s disk`, size: diskBytes, tolerated: usualBytes, withinMs: 1_000 });
  },
};

/** The leader's disk fills up, so it deletes the snapshot in transfer. The follower catches up with a newer one. */
export const catchUpWithFullDisk: SteadyCase = {
  name: "catch-up with a full disk",
  ...settings,
  async run(world) {
    const { leader, load } = await replaceFollower(world, 0.6);
    await world.simulation.sleep(0.7 * transferMs);
    const disks = world.names.map((name) => world.simulation.process(name).disk);
    const { disk } = world.simulation.process(leader);
    const { profile, usedBytes } = disk;
    disk.profile = { ...profile, capacityBytes: usedBytes };
    // The leader notices only when it has used up the space that its log has preallocated.
    const hasNoticed = (): boolean =>
      world.events.some(({ node, event }) => node === leader && ["diskFull", "snapshotFailed"].includes(event));
    await world.cluster.until("a write to fail", hasNoticed);
    // The other disks are full too, or the leader would hand over. Any earlier, and it might get nothing to write.
    for (const one of disks) if (one !== disk) one.profile = { ...profile, capacityBytes: one.usedBytes };
    // The next snapshot may soon use the space again.
    await world.cluster.until("the deletion", () => disk.usedBytes <= usedBytes - stateBytes / 2, 400);
    for (const one of disks) one.profile = profile;
    load.perSecond = 1;
  },
};

/** Records the largest size that entries give to any node's send queue for a peer. */
function spyOnSendQueues(): Disposable & { readonly peakBytes: number } {
  const { enqueue } = Outbox.prototype;
  const spy = { peakBytes: 0, [Symbol.dispose]: () => void (Outbox.prototype.enqueue = enqueue) };
  Outbox.prototype.enqueue = function (frame, key) {
    enqueue.call(this, frame, key);
    // Snapshot chunks and heartbeats have keys.
    if (!key) spy.peakBytes = Math.max(spy.peakBytes, this.queuedBytes);
  };
  return spy;
}

/**
 * Fills the store, starts writes that take `share` of the slow link, and restarts a follower with an empty directory.
 */
async function replaceFollower(
  world: SteadyWorld,
  share: number,
): Promise<{ leader: string; follower: string; load: Load }> {
  const { cluster, simulation } = world;
  const value = "x".repeat(valueBytes);
  const clerk = cluster.client("loader");
  for (let n = 0; n < keys; n++) await clerk.put(`k${n}`, value);
  const leader = await world.leader();
  const follower = world.random.pick(world.names.filter((name) => name !== leader));
  cluster.kill(follower);
  simulation.process(follower).disk.restore(dataDir, new Map(), true);
  simulation.network.setLinkBandwidth(leader, follower, linkBytesPerSecond);
  const load = world.startLoad({
    perSecond: share * linkPerSecond,
    call: (clerk, n) => clerk.put(`k${n % keys}`, value),
  });
  await cluster.start(follower);
  return { leader, follower, load };
}
