/** Each kind of snapshot can be repeated after another program has deleted its unfinished file. */
import { assert, assertEquals, assertMatch, assertRejects } from "@std/assert";
import { type NodeEvent, RaftServer, StorageError } from "../../../../raft/mod.ts";
import { spareNames } from "../../../../raft/storage/spare_snapshot.ts";
import { type LayerContext, snapshotLine, testLayer, testLayers } from "../../../support/layers.ts";
import { dataDir } from "../../../support/simulated_cluster.ts";
import { slow } from "../../../support/slow.ts";

const alone = { size: 1 };
const oneWarning = /^[^\n]*deleted an unfinished snapshot[^\n]*$/;

/** Starts a stopped node, whose next snapshot loses its file. */
async function startWithCleanup({ cluster, simulation }: LayerContext, id: string) {
  const { disk } = simulation.process(id);
  disk.profile = { ...disk.profile, isShared: true };
  disk.observer = ({ operation, name }) => {
    if (operation !== "sync" || !/^snapshot-.*\.tmp$/.test(name)) return;
    disk.observer = null;
    disk.directory(dataDir).remove(name);
  };
  const warnings: string[] = [];
  const onEvent = ({ event, message }: NodeEvent): void => void (event === "snapshotFailed" && warnings.push(message));
  return { disk, warnings, program: await cluster.start(id, { onEvent }) };
}

testLayer("RaftServer", "a vanished snapshot rejects with its reason, and can be repeated", alone, async (context) => {
  await context.cluster.stop("n1");
  const { program } = await startWithCleanup(context, "n1");
  const index = await program.add("a");
  const { server } = program;
  assert(server instanceof RaftServer);
  await assertRejects(() => server.snapshot(index, new Uint8Array(9)), StorageError, "deleted an unfinished snapshot");
  await server.snapshot(index, new Uint8Array(9));
});

slow(testLayer)("ReplicatedStateMachine", "a vanished spare is repeated", alone, async (context) => {
  await context.cluster.stop("n1");
  const { program, disk, warnings } = await startWithCleanup(context, "n1");
  await program.add("x".repeat(10_000));
  await context.cluster.until("the spare", () => spareNames(disk.list(dataDir)).length === 1, 300_000);
  assertMatch(warnings.join("\n"), oneWarning);
});

testLayer("ReplicatedStateMachine", "close() repeats a vanished snapshot of a lost log", alone, async (context) => {
  const { cluster } = context;
  await cluster.stop("n1");
  const { program, disk, warnings } = await startWithCleanup(context, "n1");
  await program.add("a");
  disk.overwrite(dataDir, disk.list(dataDir).find((name) => name.endsWith(".log")) ?? "", new Uint8Array(0));
  await cluster.stop("n1");
  assertMatch(warnings.join("\n"), oneWarning);
  assertEquals(await (await cluster.start("n1")).read(), ["a"]);
});

testLayers("a leader sends a vanished snapshot again", { size: 3 }, async (context) => {
  const { cluster, simulation, leader, followers } = context;
  const id = followers[0]?.options.id ?? "";
  await cluster.stop(id);
  simulation.process(id).disk.restore(dataDir, new Map(), true);
  await leader.add(snapshotLine);
  const { program, warnings } = await startWithCleanup(context, id);
  await cluster.until("the restore", () => program.calls.includes("restore"));
  assertMatch(warnings.join("\n"), oneWarning);
});
