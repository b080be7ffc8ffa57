/** An `apply` that returns a promise, on both layers. */
import { assertEquals } from "@std/assert";
import { snapshotLine, testLayers } from "../../support/layers.ts";

testLayers("a snapshot contains its last command", { size: 1 }, async ({ cluster, leader }) => {
  await leader.add("a");
  const index = await leader.add(snapshotLine);
  await cluster.until("a snapshot", () => leader.status().snapshot.last.index === index);
  cluster.kill("n1");
  const restarted = await cluster.start("n1");
  assertEquals([await restarted.read(), restarted.calls], [["a", snapshotLine], ["restore"]]);
});
