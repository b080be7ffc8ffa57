/** From cluster version 13, key versions are monotonic without a command. */
import { assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { versionToKeep } from "../../../kv/legacy/key_versions.ts";
import { firstVersions } from "../../../kv/legacy/versions.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import { firstConfiguration } from "../../../kv/shards/config.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { simulate } from "../../support/simulate.ts";
import { Replica } from "../replica.ts";
import { configuration, configureAll, Group, transfer } from "../shards/some_groups.ts";
import { snapshotOf } from "../snapshots.ts";

const before = firstVersions.keepsVersions - 1;

type Run = (operation: Operation) => unknown;

/** Creates a key and deletes it, three times. Returns the versions that it had. */
function recreated(run: Run): unknown[] {
  return [1, 2, 3].map(() => {
    const version = run({ kind: "put", key: "k", value: "" });
    run({ kind: "delete", key: "k" });
    return version;
  });
}

const inStore = (replica: Replica): Run => (operation) => replica.run(operation);

const inShard = (group: Group, shard: number): Run => (operation) => {
  const result = group.run({ kind: "shard", shard, command: { kind: "plain", commands: [operation] } });
  return result.kind === "results" ? result.results[0] : result;
};

Deno.test("key versions: a new cluster repeats none, and its leader proposes no command for that", async () => {
  const kinds: string[] = [];
  const { apply } = KvMachine.prototype;
  using _ = stub(KvMachine.prototype, "apply", function (this: KvMachine, operation, context) {
    kinds.push(operation.kind);
    return apply.call(this, operation, context);
  });
  await simulate({ size: 1 }, async (cluster) => {
    const clerk = cluster.client();
    await clerk.put("k", "");
    await clerk.delete("k");
    await clerk.put("k", "");
    assertEquals((await clerk.getWithVersion("k")).version, 2);
    assertEquals([kinds.includes("put"), kinds.includes("keepVersions")], [true, false]);
  });
});

Deno.test("key versions: a new store and a new shard repeat none", () => {
  const [replica, group] = [Replica.at(currentVersion), new Group(1)];
  configureAll([group], firstConfiguration(1), configuration(1, 1));
  assertEquals([versionToKeep(replica.machine.state.store), group.machine.versionToKeep], [null, null]);
  assertEquals([recreated(inStore(replica)), recreated(inShard(group, 0))], [[1, 2, 3], [1, 2, 3]]);
});

Deno.test("key versions: the switch makes them monotonic, equally on a replica that replayed and one that restored", () => {
  const replicas = [Replica.at(before), Replica.at(before), Replica.at(before)] as const;
  const [replayed, restoredBefore, restoredAfter] = replicas;
  for (const replica of replicas) assertEquals(recreated(inStore(replica)), [1, 1, 1]);
  restoredBefore.restart();
  for (const replica of replicas) replica.switchTo(currentVersion);
  restoredAfter.restart();
  // Only this replica knows of the earlier deletions. As the leader, it would propose to skip their versions.
  assertEquals(replicas.map(({ machine }) => versionToKeep(machine.state.store)), [1, null, null]);
  for (const replica of replicas) assertEquals(recreated(inStore(replica)), [1, 2, 3]);
  const stateOf = ({ machine }: Replica): unknown => [machine.newerDigest(), snapshotOf(machine)];
  for (const replica of replicas) assertEquals(stateOf(replica), stateOf(replayed));
});

Deno.test("key versions: a group's switch does the same for a served, an arriving and a later shard", async () => {
  const states = [];
  for (const restores of ["never", "before", "after"]) {
    const [one, two] = [new Group(1, before), new Group(2, before)];
    const restart = async (version: number): Promise<void> => {
      const slices = two.bytes();
      two.machine.discard();
      await two.machine.restore(ReadableStream.from(slices));
      two.machine.usesVersion(version, two.clusterTimeMs);
    };
    configureAll([one, two], firstConfiguration(3), configuration(1, 2, 1, 1));
    for (const run of [inShard(two, 0), inShard(one, 1), inShard(one, 2)]) assertEquals(recreated(run), [1, 1, 1]);
    configureAll([one, two], configuration(2, 2, 2, 2));
    const chunks = one.chunks(2, 1, 2, 8);
    for (const chunk of chunks.slice(0, -1)) two.run({ kind: "install", chunk });

    if (restores === "before") await restart(before);
    two.machine.usesVersion(currentVersion, two.clusterTimeMs);
    if (restores === "after") await restart(currentVersion);

    two.run({ kind: "install", chunk: chunks.at(-1)! });
    transfer(one, two, 2, 2);
    for (const shard of [0, 1, 2]) assertEquals(recreated(inShard(two, shard)), [1, 2, 3], `${restores}: ${shard}`);
    states.push([two.machine.digest(), two.bytes()]);
  }
  assertEquals(states.slice(1), [states[0], states[0]]);
});
