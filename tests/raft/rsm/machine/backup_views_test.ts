/** Backups of a program's machine, beside its snapshots and restores. */
import { assert, assertEquals, assertLess, assertRejects } from "@std/assert";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import { fetchView } from "../../../../raft/rsm/service/client/view_fetch.ts";
import { snapshotLine, testLayer } from "../../../support/layers.ts";
import { slow } from "../../../support/slow.ts";
import { assertHolds, fetchBackup } from "../../backup/support.ts";

/** A snapshot that waits, and allows one view at a time. Tests set the program's `readMs`, `padding` and `failure`. */
async function snapshotOf(program) {
  const { readMs = 0, padding = 0, failure, options: { platform: { clock } } } = program;
  if (failure) throw failure;
  assert(!program.hasView, "two views overlap");
  program.hasView = true;
  await sleep(clock, 5);
  const bytes = new TextEncoder().encode(JSON.stringify(program.lines) + " ".repeat(padding));
  return {
    async *chunks() {
      await sleep(clock, readMs);
      yield bytes;
    },
    release: () => program.hasView = false,
  };
}

const afterChunk = (program) => assert(!program.hasView, "a view overlaps a restore");
const test = (name, options, body) =>
  testLayer("ReplicatedStateMachine", name, { size: 1, snapshotOf, afterChunk, ...options }, body);

slow(test)("slow backups and snapshots take turns", {}, async ({ cluster, leader }) => {
  leader.readMs = 20_000;
  await leader.add("a");
  for (const backup of await Promise.all([fetchBackup(cluster), fetchBackup(cluster)])) {
    await assertHolds(backup, ["a"]);
  }
  const backup = fetchBackup(cluster);
  await cluster.until("the view", () => leader.hasView);
  const index = await leader.add(snapshotLine);
  await assertHolds(await backup, ["a"]);
  await assertHolds(await fetchBackup(cluster), ["a", snapshotLine]);
  await cluster.until("the snapshot", () => leader.status().snapshot.last.index === index, 30_000);
});

test("a backup in a backlog holds the commands up to its index", {
  beforeApply: (_line, program) => sleep(program.options.platform.clock, 2),
}, async ({ cluster, leader }) => {
  const added = Promise.all(Array.from({ length: 300 }, () => leader.add("a")));
  const backup = await fetchBackup(cluster);
  await assertHolds(backup, (await added).filter((index) => index <= backup.info.last.index).map(() => "a"));
});

slow(test)("a chunk may exceed a reply", {}, async ({ cluster, leader }) => {
  leader.padding = 9 * 2 ** 20;
  await assertHolds(await fetchBackup(cluster), []);
});

test("a snapshot that fails only fails the backup", {}, async ({ cluster, leader }) => {
  leader.failure = new Error("busy");
  await assertRejects(() => fetchBackup(cluster), Error, "busy");
  leader.failure = null;
  await leader.add("a");
  await assertHolds(await fetchBackup(cluster), ["a"]);
});

test("a view ends with its client, when it is idle, and at close()", {}, async ({ cluster, leader, simulation }) => {
  leader.padding = 2 ** 19;
  await fetchView(cluster.addresses, cluster.platform("gone"));
  cluster.kill("gone");
  const startMs = simulation.nowMs;
  await fetchBackup(cluster);
  assertLess(simulation.nowMs - startMs, 2_000);
  await fetchView(cluster.addresses, cluster.platform());
  await cluster.until("the expiry", () => !leader.hasView, 31_000);
  await fetchView(cluster.addresses, cluster.platform());
  await leader.server.close();
  assert(!leader.hasView);
});

slow(test)("the leader's snapshot ends a backup", { size: 3 }, async ({ cluster, leader, followers, simulation }) => {
  const [follower, other] = followers;
  follower.padding = 2 ** 19;
  const view = await fetchView([follower.options.listen], cluster.platform());
  simulation.network.partition([[follower.options.id, "client"], [leader.options.id, other.options.id]], "reset");
  await simulation.sleep(5_000);
  const lines = Array(3).fill(snapshotLine);
  for (const line of lines) {
    const index = await leader.add(line);
    await cluster.until("a snapshot", () => leader.status().snapshot.last.index === index);
  }
  simulation.network.heal();
  assertEquals(await follower.read(), lines);
  assert(follower.calls.includes("restore"));
  await assertRejects(() => Array.fromAsync(view.chunks), Error, "replacing its state");
});

slow(test)("a slow download does not make commands fail", { maxRaftState: 1_000 }, async (context) => {
  const { cluster, leader, simulation } = context;
  leader.padding = 2 ** 22;
  const view = await fetchView(cluster.addresses, cluster.platform());
  leader.padding = 0;
  const download = assertRejects(() => Array.fromAsync(view.chunks, () => simulation.sleep(2_000)), Error, "outgrew");
  for (let count = 0; count < 20; count++) await leader.add("x".repeat(500));
  await download;
});

test("a busy node can be backed up over a slow link", { maxRaftState: 1_000 }, async (context) => {
  const { cluster, leader, simulation } = context;
  await leader.add(snapshotLine);
  await cluster.until("a snapshot", () => leader.status().snapshot.last.index > 0);
  await leader.add("a");
  leader.padding = 2 ** 20;
  const view = await fetchView(cluster.addresses, cluster.platform());
  leader.padding = 0;
  const parts = [];
  for await (const chunk of view.chunks) {
    parts.push(chunk.slice());
    for (let count = 0; count < 5; count++) await leader.add("x".repeat(1_000));
    await simulation.sleep(1_000);
  }
  await assertHolds({ chunks: () => ReadableStream.from(parts) }, [snapshotLine, "a"]);
});

test("a busy node can be backed up without space for a snapshot", {}, async ({ cluster, leader, simulation }) => {
  await leader.add(snapshotLine);
  await cluster.until("a snapshot", () => leader.status().snapshot.last.index > 0);
  await leader.add("a");
  const { faults } = simulation.process("n1").disk;
  faults.add({ operation: "write", effect: "error", name: /^snapshot-/, code: "ENOSPC", times: Infinity });
  await assertHolds(await fetchBackup(cluster), [snapshotLine, "a"]);
});

test("a node that has stopped ends its backups", {}, async ({ cluster, leader }) => {
  leader.padding = 2 ** 20;
  await leader.add(snapshotLine);
  const view = await fetchView(cluster.addresses, cluster.platform());
  await leader.node.stop();
  await assertRejects(() => Array.fromAsync(view.chunks), Error, "has stopped");
});

/** Takes a second if it is paced. */
function largeSnapshotOf(program) {
  program.hasView = true;
  return {
    async *chunks() {
      await sleep(program.options.platform.clock, 50);
      yield* Array(17 * 16).fill(new Uint8Array(64 * 1024));
    },
    release: () => program.hasView = false,
  };
}

slow(test)("a spare snapshot hurries for a backup", { snapshotOf: largeSnapshotOf }, async (context) => {
  const { cluster, leader, simulation } = context;
  await leader.add("x".repeat(5_000));
  await simulation.sleep(119_000);
  while (!leader.hasView) await Promise.all([leader.add("a"), simulation.sleep(20)]);
  const startMs = simulation.nowMs;
  let waitedMs = null;
  const view = fetchView(cluster.addresses, cluster.platform()).finally(() => waitedMs = simulation.nowMs - startMs);
  while (waitedMs === null) await Promise.all([leader.add("a"), simulation.sleep(20)]);
  await view;
  assertLess(waitedMs, 500);
});
