/**
 * Tests what a node sends and reports when it compares state digests.
 *
 * @module
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { Bench } from "../support/bench.ts";

Deno.test("at a checkpoint, a node sends its digest to every other member", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  node.reachedDigest(256, 0xa1);
  const statement = { type: "StateDigest", from: "n1", term: 0, version: 1, index: 256, digest: 0xa1 } as const;
  assertEquals(bench.sent, ["n2", "n3"].map((to) => ({ ...statement, to, isQuestion: false })));
});

Deno.test("a node that has diverged reports its own digest next to those of the others", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  await using node = await bench.start();
  node.reachedDigest(256, 0xa1);
  const statement = { type: "StateDigest", to: "n1", term: 0, version: 1, index: 256, digest: 0xb2 } as const;
  for (const from of ["n3", "n2"]) bench.deliver({ ...statement, from, isQuestion: false });
  assertEquals(node.state, "diverged");
  assertStringIncludes(node.failure?.message ?? "", "(n1 has 000000a1, n2 has 000000b2, n3 has 000000b2)");
});

Deno.test("a node of the majority reports a diverged member once, and continues", async () => {
  const bench = new Bench(["n1", "n2", "n3"]);
  const reports: string[] = [];
  await using node = await bench.start({
    emit(event, message) {
      if (event === "stateDiffers") reports.push(message);
    },
  });
  for (const index of [256, 512]) {
    node.reachedDigest(index, 0xa1);
    const statement = { type: "StateDigest", to: "n1", term: 0, version: 1, index, isQuestion: false } as const;
    bench.deliver({ ...statement, from: "n3", digest: 0xb2 });
    bench.deliver({ ...statement, from: "n2", digest: 0xa1 });
  }
  assertEquals([node.state, reports.length], ["running", 1]);
  assertStringIncludes(reports.join(), "The state of n3 differs from that of a majority at index 256");
});
