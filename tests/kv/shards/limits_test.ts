/**
 * Tests that messages from the groups and from the controller stay within the CBOR limits, and that the controller
 * refuses configurations that would stop a group.
 */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { transactionOf } from "../../../kv/client/transactions/transaction.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { answerFrom, answerOf, writeOf } from "../../../kv/shards/controller/configurations.ts";
import { ControllerState } from "../../../kv/shards/controller/state.ts";
import { configurationsBetween } from "../../../kv/shards/controller/reconstruction.ts";
import { controllerRules } from "../../../kv/shards/controller/rules.ts";
import { firstConfiguration, maxShardCount, type ShardConfiguration } from "../../../kv/shards/config.ts";
import { groupStatusFromReply, groupStatusReply } from "../../../kv/shards/protocol.ts";
import { decodeCbor, encodeCbor } from "../../../raft/common/encoding/cbor.ts";
import { configuration, known } from "./some_groups.ts";
import { slow } from "../../support/slow.ts";

const shards = Array.from({ length: maxShardCount }, (_, shard) => shard);

Deno.test("shard limits: a group status with too many shard copies omits the oldest copies", () => {
  const rows = [0, 2, 4].flatMap((frozenAt) =>
    shards.map((shard) => ({ shard, state: frozenAt === 0 ? "serving" : "lost", keys: 1, bytes: 1, peer: 2, frozenAt }))
  );
  const server = { group: 1, id: "a", clusterId: "c", store: "s", role: "leader", isServing: true, problem: "" };
  const reply = groupStatusReply({ ...server, number: 5, obligations: 0, logBytes: 0, snapshotBytes: 0, shards: rows });
  const received = groupStatusFromReply(decodeCbor(encodeCbor(reply))).shards;
  assertEquals(received.filter(({ frozenAt }) => frozenAt !== 2).length, 2 * maxShardCount);
  assert(received.length > 2 * maxShardCount);
});

Deno.test("shard limits: a group's answer to the controller can hold several unfinished moves for every shard", () => {
  const moves = [2, 3, 4, 5].flatMap((at) => shards.map((shard) => ({ shard, at, from: 1, to: 2 })));
  const { value } = answerOf(1, { clusterId: "new", configuration: configuration(5, 1, 2), moves });
  assertEquals(answerFrom(value).moves.length, moves.length);
});

Deno.test("shard limits: a long gap in the configurations is filled in batches", () => {
  const moves = [{ shard: 0, at: 2 ** 39, from: 1, to: 2 }];
  const first = configurationsBetween(configuration(1, 1), configuration(2 ** 40, 2), moves, 2);
  assertEquals(first.map(({ number, shards }) => [number, ...shards]), [[2, 1], [3, 1]]);
});

slow.test("shard limits: the controller refuses a configuration that groups could not apply", () => {
  const machine = new KvMachine();
  const state = new ControllerState({
    store: () => machine.state.store,
    cluster: () => ({ id: "c", isContinuation: false }),
  });
  const problemOf = (next: ShardConfiguration): string => {
    const command = { kind: "plain", commands: [transactionOf(writeOf(next))] } as const;
    const refusal = controllerRules(state, () => 7).validate?.({ kind: "execute", command, entry: new Uint8Array() }) ??
      null;
    return refusal === null ? "" : JSON.stringify(refusal);
  };
  const accept = (next: ShardConfiguration): void => {
    assertEquals(problemOf(next), "");
    machine.apply(transactionOf(writeOf(next)), { sequence: next.number + 1, clusterTimeMs: 1 });
  };
  assertStringIncludes(problemOf(configuration(0, 1, 1)), "must have no groups");
  accept(firstConfiguration(2));
  accept(configuration(1, 1, 2));
  assertStringIncludes(problemOf({ ...configuration(2, 1, 1), store: "other" }), "belongs to another sharded store");
  assertStringIncludes(problemOf(configuration(2, 1, 1, 1)), "belongs to another sharded store");
  const empty = { ...configuration(2, 0, 0), groups: {} };
  assertStringIncludes(problemOf(configuration(2, 1, 0)), "every shard must have an owner");
  for (const next of [empty, { ...empty, abandoned: [2, 1] }]) {
    assertStringIncludes(problemOf(next), "list the shards' last owners");
  }
  const left = { clusterId: "", servers: ["a:1"], givenUpAt: 0 };
  const many = { ...Object.fromEntries(Array.from({ length: 9_000 }, (_, at) => [at + 1, left])), ...known };
  assertStringIncludes(problemOf({ ...configuration(2, 1, 1), known: many }), "too many groups");
  accept({ ...empty, abandoned: [1, 2] });
  assertStringIncludes(problemOf({ ...empty, number: 3, abandoned: [0, 0] }), "must follow one that has groups");
});
