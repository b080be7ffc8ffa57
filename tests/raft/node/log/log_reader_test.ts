/** Nodes whose log is mostly on disk: catch-ups, replays, repairs and damage. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { CatchUps } from "../../../../raft/node/snapshots/catch_ups.ts";
import { DamageResponse } from "../../../../raft/node/log/damage.ts";
import { limitsOf, LogReader } from "../../../../raft/node/log/log_reader.ts";
import { type LayerContext, testLayers } from "../../../support/layers.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { startNode } from "../../core/single.ts";
import { entryPlaces } from "../../../support/entry_damage.ts";
import { contextWith } from "../support/context.ts";
import { cacheBudget } from "../../../../raft/common/platform/memory_limit.ts";
import { flipBit } from "../../../support/simulated_disks.ts";

const lines = Array.from({ length: 20 }, (_, at) => `line ${at}`);

/** Runs `body` on a cluster with a tiny cache, in which n1 and n2 have the lines, and n3 is down. */
function testEvicted(name: string, body: (context: LayerContext) => Promise<void>): void {
  testLayers(name, {}, async (context) => {
    const { cluster } = context;
    using _tiny = setThresholds({ "log.cachedBytes": 1024 });
    await cluster.stopAll();
    await Promise.all([cluster.start("n1"), cluster.start("n2")]);
    await cluster.until("a leader", () => cluster.leader() !== null);
    for (const line of lines) await cluster.server(cluster.leader() ?? "").add(line);
    for (const id of ["n1", "n2"]) {
      await expectLines(context, id);
      assert(cluster.server(id).status().firstIndex > 20);
    }
    await body(context);
  });
}

async function expectLines({ cluster }: LayerContext, id: string): Promise<void> {
  await cluster.until(`the lines on ${id}`, () => cluster.server(id).lines.length >= lines.length);
  assertEquals(cluster.server(id).calls, lines.map((line) => `apply ${line}`));
}

function damageEntry({ simulation }: LayerContext, id: string): void {
  const { disk } = simulation.process(id);
  const place = entryPlaces(disk.image(dataDir)).get(10);
  assert(place !== undefined);
  flipBit(disk, dataDir, place.file, place.offset, 1);
}

testEvicted("a restart loads no entry of a long log, and replay and catch-up read it from disk", async (context) => {
  await context.cluster.stopAll();
  const { firstIndex, last } = (await context.cluster.start("n1")).status();
  assertEquals(firstIndex, last.index + 1);
  await context.cluster.start("n3");
  await expectLines(context, "n1");
  await expectLines(context, "n3");
});

testEvicted("a leader that cannot read an entry sends a snapshot, or else stops and is repaired", async (context) => {
  const { cluster } = context;
  const id = cluster.leader() ?? "";
  const { node } = cluster.server(id);
  damageEntry(context, id);
  await cluster.start("n3");
  if (context.layer === "ReplicatedStateMachine") {
    await cluster.until("the snapshot", () => cluster.server("n3").lines.length === lines.length);
    return assertEquals([node.state, cluster.server("n3").calls], ["running", ["restore"]]);
  }
  await cluster.until("the failure", () => node.state === "failed");
  assertMatch(node.failure?.message ?? "", /Cannot read entries .* damaged. Start the node again/);
  cluster.kill("n3");
  await cluster.stop(id);
  assertEquals((await cluster.start(id)).node.id, node.id);
  await expectLines(context, id);
});

Deno.test("a node goes on if entries are missing that its log no longer has", async () => {
  const node = startNode({ currentTerm: 2, log: [1, 1, 2, 2], config: { maxCachedBytes: 1 } });
  node.restart();
  node.step({ type: "resumed", index: 1 });
  node.compact();
  for (const [from, index, term, expected] of [[1, 2, 1, 0], [2, 2, 1, 1], [3, 4, 1, 0], [3, 4, 2, 1]] as const) {
    let failures = 0;
    const context = contextWith({ raft: node.raft, fail: () => failures++ });
    const reader = new LogReader(context, new DamageResponse(context));
    reader.load({ to: "b", from, last: { index, term } });
    await reader.idle();
    assertEquals(failures, expected, `${from} to ${index} of term ${term}`);
  }
});

Deno.test("a node pins the entries after its own snapshot, even on a full disk", () => {
  const pinned: number[] = [];
  const context = contextWith({ storage: { pin: (_, index) => Promise.resolve(void pinned.push(index)) } });
  new CatchUps(context, () => true).update();
  assertEquals(pinned, [0]);
});

Deno.test("a node evicts only if its storage can keep entries and read them back", () => {
  const pin = () => Promise.resolve();
  const readEntries = () => Promise.resolve(null);
  const limits = [{ pin }, { readEntries }, { pin, readEntries }]
    .map((storage) => limitsOf({ ...contextWith({ storage }), limits: { maxRetainedBytes: 5 } }).maxCachedBytes);
  assertEquals(limits, [Infinity, Infinity, 2 ** 24 + 5]);
});

Deno.test("limitsOf: a small heap caches fewer entries", () => {
  const cachedMiB = (heapMiB: number) => limitsOf({}, cacheBudget(heapMiB * 2 ** 20)).maxCachedBytes / 2 ** 20;
  assertEquals([192, 4096, Infinity].map(cachedMiB), [3, 16, 16]);
});
