/**
 * What operators see of a catch-up, and what a full disk does to it. `tests/simulation/steady/` checks that it
 * converges.
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { prometheusText } from "../../../raft/common/monitoring/metrics.ts";
import { simulate } from "../../support/simulate.ts";
import type { KvCluster } from "../../support/simulated_cluster.ts";
import { setThresholds } from "../../support/thresholds.ts";

interface Transfer {
  readonly cluster: KvCluster;
  readonly leader: string;
  /** The leader's events about the catch-up. */
  readonly events: readonly string[];
  /** Overwrites the first `count` keys. */
  write(count: number): Promise<void>;
}

/** Runs `body` when a follower has begun to receive 1.8 MB, which take 15 s on its link. */
async function duringTransfer(body: (transfer: Transfer) => Promise<void>): Promise<void> {
  using _chunks = setThresholds({ "snapshot.chunkBytes": 16 * 1024 });
  const events: string[] = [];
  await simulate({
    maxRaftState: 300_000,
    onEvent: ({ event, message }) => void (event.startsWith("catchUp") && events.push(`${event}: ${message}`)),
  }, async (cluster, simulation) => {
    const clerk = cluster.client();
    const write = async (count: number): Promise<void> => {
      for (let n = 0; n < count; n++) await clerk.put(`k${n}`, "x".repeat(60_000));
    };
    await write(1);
    const leader = cluster.leader() ?? "";
    const follower = leader === "n3" ? "n2" : "n3";
    cluster.kill(follower);
    await simulation.sleep(1_000);
    await write(30);
    await simulation.sleep(1_000);
    assertEquals(events, [], "a follower that is down is not reported as catching up");
    simulation.network.setLinkBandwidth(leader, follower, 125_000);
    await cluster.start(follower);
    await simulation.sleep(3_000);
    await body({ cluster, leader, events, write });
  });
}

Deno.test("events and metrics show the start, the progress and the end of a catch-up", async () => {
  await duringTransfer(async ({ cluster, leader, events }) => {
    const server = cluster.server(leader);
    const metric = (name: string): number =>
      Number(new RegExp(`^${name}\\S* (\\d+)$`, "m").exec(prometheusText(server.service.metrics!.read()))?.[1]);
    const { snapshotBytes } = server.status();
    const remainingBytes = metric("balsa_member_snapshot_remaining_bytes");
    assert(remainingBytes > snapshotBytes / 2 && remainingBytes < snapshotBytes, `${remainingBytes} bytes remain`);
    await cluster.until("the end of the catch-up", () => events.length === 3, 30_000);
    assertMatch(events[0] ?? "", /^catchUpStarted: Sending n\d the snapshot at index \d+ \(1\.\d MiB\)$/);
    assertMatch(
      events[1] ?? "",
      /^catchUpProgress: n\d has stored 1\.\d MiB of the snapshot, and lacks the \d+ entries/,
    );
    assertMatch(events[2] ?? "", /^catchUpEnded: n\d has caught up after 1\d\.\d s$/);
    assertEquals(metric("balsa_member_snapshot_remaining_bytes"), NaN);
    assertEquals(metric("balsa_snapshot_transfers_total"), 1);
    assert(metric("balsa_snapshot_sent_bytes_total") >= snapshotBytes);
    assertEquals(server.status().concerns, []);
  });
});

Deno.test("a leader whose disk is full frees what it kept for a catch-up, and goes on writing", async () => {
  await duringTransfer(async ({ cluster, leader, write }) => {
    await write(20);
    await cluster.simulation.sleep(500);
    const { disk } = cluster.simulation.process(leader);
    const { term } = cluster;
    // This is enough for the usual files (see `LogPace`), but not for the pinned ones on top.
    disk.profile = { ...disk.profile, capacityBytes: 4.6 * cluster.server(leader).status().snapshotBytes };
    await write(30);
    assert(disk.refusals > 0, "the disk was never full");
    assertEquals([cluster.leader(), cluster.term], [leader, term]);
  });
});
