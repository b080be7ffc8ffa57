import { assert, assertEquals } from "@std/assert";
import { Clerk } from "../../../mod.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";

const clerkCount = 8;
const appendsPerClerk = 250;

/** Returns the string that a clerk appends: short, unique, and easy to check for order. */
function mark(clerk: number, serial: number): string {
  return `[${clerk}.${serial}]`;
}

/**
 * Asserts that `value` consists of exactly the acknowledged marks. Each mark must appear once, in the order in which
 * its clerk appended it.
 */
function assertExactlyOnce(value: string, acknowledged: readonly number[]): void {
  const marks = value.match(/\[\d+\.\d+\]/g) ?? [];
  assertEquals(marks.join(""), value, "the value consists of whole appends");
  for (const [clerk, count] of acknowledged.entries()) {
    const own = marks.filter((text) => text.startsWith(`[${clerk}.`));
    assertEquals(own, Array.from({ length: count }, (_, serial) => mark(clerk, serial)), `appends of clerk ${clerk}`);
  }
}

Deno.test("if the leader is killed during 2,000 appends from 8 Clerks, each append is applied once, in order", async () => {
  await using nodes = ProcessCluster.start();
  const leader = await nodes.leader();
  const acknowledged = new Array<number>(clerkCount).fill(0);
  let total = 0;
  const appendAll = async (clerkNumber: number): Promise<void> => {
    await using clerk = nodes.client();
    for (let serial = 0; serial < appendsPerClerk; serial++) {
      await clerk.append("log", mark(clerkNumber, serial));
      acknowledged[clerkNumber] = serial + 1;
      total += 1;
    }
  };
  const clerks = Array.from({ length: clerkCount }, (_, clerkNumber) => appendAll(clerkNumber));
  await until("a quarter of the appends", () => total >= clerkCount * appendsPerClerk / 4);
  await nodes.kill(leader);
  await Promise.all(clerks);
  await using clerk = nodes.client();
  assertExactlyOnce(await clerk.get("log"), acknowledged);
});

Deno.test("killing and restarting all three nodes together loses no acknowledged write", async () => {
  await using nodes = ProcessCluster.start();
  await nodes.leader();
  const acknowledged = new Array<number>(clerkCount).fill(0);
  let total = 0;
  const stop = new AbortController();
  const appendUntilStopped = async (clerkNumber: number): Promise<void> => {
    await using clerk = nodes.client();
    for (let serial = 0; !stop.signal.aborted; serial++) {
      try {
        await clerk.append("log", mark(clerkNumber, serial), { signal: stop.signal });
      } catch {
        return; // The last append was in flight when it was aborted, so it may or may not have been applied.
      }
      acknowledged[clerkNumber] = serial + 1;
      total += 1;
    }
  };
  const clerks = Array.from({ length: clerkCount }, (_, clerkNumber) => appendUntilStopped(clerkNumber));
  await until("500 appends", () => total >= 500);
  await nodes.kill(...nodes.ids);
  stop.abort();
  await Promise.all(clerks);
  for (const id of nodes.ids) nodes.start(id);
  await using clerk = nodes.client();
  const marks = (await clerk.get("log")).match(/\[\d+\.\d+\]/g) ?? [];
  for (const [clerkNumber, count] of acknowledged.entries()) {
    const own = marks.filter((text) => text.startsWith(`[${clerkNumber}.`));
    assert(
      own.length === count || own.length === count + 1,
      `clerk ${clerkNumber}: ${count} acked, ${own.length} found`,
    );
    assertEquals(own, own.map((_, serial) => mark(clerkNumber, serial)), `appends of clerk ${clerkNumber}`);
  }
});

Deno.test("a follower that was down during log compaction catches up through InstallSnapshot", async () => {
  await using nodes = ProcessCluster.start();
  const leader = await nodes.leader();
  const away = nodes.ids.find((id) => id !== leader) ?? "";
  await nodes.kill(away);
  await using clerk = nodes.client();
  // Write more than maxRaftState (32 MiB), so that the other nodes compact the entries that the follower lacks.
  const value = "x".repeat(1_000_000);
  for (let serial = 0; serial < 50; serial++) await clerk.put(`big${serial}`, value);
  await clerk.put("small", "after");
  await until(
    "a snapshot on the leader",
    async () => (await clerk.status(nodes.peers[leader] ?? "")).snapshotIndex > 0,
  );
  nodes.start(away);
  await until("the follower to install the snapshot and catch up", async () => {
    const status = await clerk.status(nodes.peers[away] ?? "", { timeoutMs: 1000 }).catch(() => null);
    const leaderStatus = await clerk.status(nodes.peers[leader] ?? "");
    return status !== null && status.snapshotIndex > 0 && status.lastApplied === leaderStatus.lastApplied &&
      status.hash === leaderStatus.hash;
  });
});

Deno.test("a leader that was paused while its successor accepted writes serves no stale lease reads when it resumes", async () => {
  await using nodes = ProcessCluster.start();
  await using clerk = nodes.client();
  await clerk.put("color", "blue");
  const leader = await nodes.leader();
  await using former = new Clerk([nodes.peers[leader] ?? ""]);
  assertEquals(await former.get("color", { consistency: "lease" }), "blue");
  nodes.pause(leader);
  await clerk.put("color", "green");
  // These reads queue in the paused leader's socket, so it handles them first when it resumes.
  const reads = Array.from({ length: 20 }, () => former.get("color", { consistency: "lease" }));
  nodes.resume(leader);
  assertEquals(new Set(await Promise.all(reads)), new Set(["green"]));
});

Deno.test("a minority serves neither reads nor writes, and recovers when the other nodes return", async () => {
  await using nodes = ProcessCluster.start();
  const leader = await nodes.leader();
  await using clerk = nodes.client();
  await clerk.put("color", "blue");
  const others = nodes.ids.filter((id) => id !== leader);
  for (const id of others) nodes.pause(id);
  const outcomes = await Promise.allSettled([
    clerk.get("color", { timeoutMs: 2000 }),
    clerk.put("color", "green", { timeoutMs: 2000 }),
  ]);
  assertEquals(outcomes.map((outcome) => outcome.status), ["rejected", "rejected"]);
  for (const id of others) nodes.resume(id);
  await clerk.put("color", "red");
  assertEquals(await clerk.get("color"), "red");
});
