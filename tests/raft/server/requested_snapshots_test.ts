/** The snapshots that a program passes in. */
import { assertEquals } from "@std/assert";
import { testLayer } from "../../support/layers.ts";

testLayer("RaftServer", "an array of chunks is copied by the call", { size: 1 }, async ({ cluster, leader }) => {
  const chunk = new TextEncoder().encode('["a"]');
  const saved = leader.server.snapshot(await leader.add("a"), [chunk]);
  chunk.fill(0);
  await saved;
  cluster.kill("n1");
  assertEquals((await cluster.start("n1")).lines, ["a"]);
});
