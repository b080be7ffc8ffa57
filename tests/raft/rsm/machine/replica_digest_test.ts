/** The comparison of replicas whose `apply` waits. */
import { assertEquals, assertNotEquals } from "@std/assert";
import { ReplicaDigest } from "../../../../raft/rsm/machine/replica_digest.ts";
import { snapshotLine, testLayer } from "../../../support/layers.ts";
import { slow } from "../../../support/slow.ts";

const layer = "ReplicatedStateMachine";
const addMany = (leader) => Promise.all(Array.from({ length: 256 }, (_, at) => leader.add(`${at}`)));
const noop = (index) => ({ kind: "noop", index, term: 1, clusterTimeMs: 0 });

testLayer(layer, "replicas that wait for different commands, or for none, do not diverge", {}, async (context) => {
  const { cluster, leader, followers } = context;
  for (const [at, { options }] of followers.entries()) {
    options.beforeApply = (line) => line === `${at}` ? Promise.resolve() : undefined;
  }
  await addMany(leader);
  await cluster.until("agreement", () => followers.every((one) => one.status().agreedIndex === 256));
  await leader.add("a");
  assertEquals(leader.status().state, "running");
});

testLayer(
  layer,
  "a replica whose promise has another value stops",
  { beforeApply: async () => {} },
  async (context) => {
    const { cluster, leader, followers: [wrong] } = context;
    wrong.apply = () => Promise.resolve(-1);
    await addMany(leader);
    await cluster.until("the stop", () => wrong.status().state === "diverged");
    await leader.add("a");
  },
);

testLayer(layer, "the only replica that has waited is not outvoted", {}, async ({ simulation, leader, followers }) => {
  // In the first interval, both algorithms give the same digest.
  await addMany(leader);
  followers[0].options.beforeApply = () => simulation.sleep(1);
  await addMany(leader);
  assertEquals(await followers[0].read(), leader.lines);
});

Deno.test("after a wait, the digest does not depend on the history that a snapshot has preserved", () => {
  const [one, other] = [1, 2].map((history) => {
    const digest = new ReplicaDigest(true);
    digest.entry(noop(1));
    digest.restored(history);
    assertEquals(digest.word, history);
    digest.waited();
    digest.entry(noop(256));
    assertEquals([digest.word, digest.history], [null, null]);
    digest.entry(noop(257));
    return digest.word;
  });
  assertNotEquals(one, null);
  assertEquals(one, other);
});

Deno.test("a digest continues from its progress", () => {
  for (const hasWaited of [false, true]) {
    const digest = new ReplicaDigest(true);
    digest.entry(noop(257));
    if (hasWaited) digest.waited();
    const resumed = new ReplicaDigest(true);
    resumed.resume(digest.progress);
    assertEquals([resumed.word, resumed.version, resumed.history], [digest.word, digest.version, digest.history]);
  }
});

slow(testLayer)(
  layer,
  "replicas are still compared once apply no longer waits",
  { beforeApply: async () => {} },
  async (context) => {
    const { cluster, leader, followers } = context;
    await leader.add(snapshotLine);
    await cluster.until("snapshots", () => [leader, ...followers].every((one) => one.status().snapshot.last.index > 0));
    await cluster.stopAll();
    const [right, wrong] = await cluster.startAll({ beforeApply: () => {}, forward: true });
    await addMany(right);
    wrong.apply = () => -1;
    await Promise.allSettled([addMany(right)]);
    await cluster.until("the stop", () => wrong.status().state === "diverged");
  },
);

Deno.test("the replica of a service reports no digest without a history", () => {
  const digest = new ReplicaDigest(false, { isService: true });
  digest.restored(null);
  digest.entry(noop(257));
  assertEquals(digest.word, null);
});
