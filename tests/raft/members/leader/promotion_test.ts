/** A new member counts, and `add` resolves, only once the member can serve. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { MembersClient, MembersError } from "../../../../raft/mod.ts";
import {
  type LayerContext,
  type Program,
  type ProgramOptions,
  snapshotLine,
  testLayers,
} from "../../../support/layers.ts";

/** Starts n2, which will need the leader's snapshot. */
async function startNewNode({ cluster, leader }: LayerContext, options: ProgramOptions): Promise<Program> {
  const index = await leader.add(snapshotLine);
  await cluster.until("a snapshot", () => leader.status().snapshot.last.index >= index);
  await leader.add("last");
  return await cluster.start("n2", { ...options, join: cluster.addresses, onStopped() {} });
}

function add({ cluster }: LayerContext, voter: boolean, progress: string[] = []): Promise<void> {
  const options = { ...cluster.platform(), timeoutMs: 4_000, onProgress: (text: string) => progress.push(text) };
  return new MembersClient(cluster.addresses, options).add("n2", cluster.address("n2"), { voter });
}

const alone = { size: 1, onEvent() {} };

for (const voter of [true, false]) {
  const role = voter ? "voter" : "non-voter";

  testLayers(`adding a ${role} waits for its restore, and says so`, alone, async (context) => {
    const added = await startNewNode(context, { afterChunk: () => context.simulation.sleep(2_000) });
    const progress: string[] = [];
    await add(context, voter, progress);
    assertEquals(added.lines, [snapshotLine, "last"]);
    assert(progress.includes("n2 has the log, but it is restoring a snapshot"), progress.join("\n"));
  });

  testLayers(`a new ${role} whose restore fails does not stop the cluster`, alone, async (context) => {
    const added = await startNewNode(context, {
      afterChunk: () => context.simulation.sleep(1_000).then(() => Promise.reject(new Error("no space"))),
    });
    await assertRejects(() => add(context, voter), MembersError);
    assertEquals(added.status().state, "failed");
    await context.leader.add("still served");
    await context.cluster.client().remove("n2");
  });
}

testLayers("a non-voter that dies in its restore is not reported as added", alone, async (context) => {
  const { simulation, cluster } = context;
  await startNewNode(context, {
    async afterChunk() {
      await simulation.sleep(500);
      // The leader still hears from it, as it does for a moment after a power cut.
      simulation.network.block("client", "n2", "reset");
      await new Promise(() => {});
    },
  });
  await assertRejects(() => add(context, false), MembersError);
  cluster.kill("n2");
});

testLayers("a client adds a non-voter that only the members can reach", alone, async (context) => {
  await startNewNode(context, {});
  context.simulation.network.block("client", "n2");
  await add(context, false);
});

testLayers(
  "a learner must apply what preceded its addition, but may lag behind later commands",
  alone,
  async (context) => {
    const { simulation, cluster, leader } = context;
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    const added = await startNewNode(context, {
      beforeApply: (line) => line === "last" ? simulation.sleep(2_000) : released,
    });
    const adding = add(context, true);
    await cluster.until("the replay", () => added.calls.includes("apply last"));
    await leader.add("later");
    await adding;
    assertEquals(added.lines, [snapshotLine, "last"]);
    release();
  },
);
