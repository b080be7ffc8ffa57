/**
 * Tests the ids of sharded stores, and the sequence numbers at which a store's shards start. A store *continues*
 * another if it was restored from that store's backup. Its *lineage*, which is part of its id, lists the stores that it
 * continues. Of two related stores, the one that was restored last *supersedes* the other.
 */
import { assert, assertEquals } from "@std/assert";
import { addIndex } from "../../../kv/shards/combined_index.ts";
import { groupCommandCodec } from "../../../kv/shards/commands.ts";
import { firstConfiguration, maxShardCount } from "../../../kv/shards/config.ts";
import { ShardGroupMachine } from "../../../kv/shards/machine/machine.ts";
import { continues, newStoreId, restoredSequence, supersedes } from "../../../kv/shards/store_identity.ts";
import { maxCounter } from "../../../raft/common/encoding/fields.ts";
import { realClock, realRandom } from "../../../raft/common/ports/clock.ts";
import { firstShardSequenceBefore13 } from "../../../kv/legacy/moves.ts";
import { firstSequence, shardScale } from "../../../raft/rsm/service/sequence.ts";
import { configuration } from "./some_groups.ts";

const nowMs = Date.UTC(2027, 0);

function storeAt(timeMs: number, former?: string): string {
  return newStoreId({ clock: { ...realClock, wallMs: () => timeMs }, random: realRandom }, former);
}

Deno.test("store ids: of two related stores, exactly one supersedes the other; unrelated stores never supersede each other", () => {
  const original = "id of an earlier release";
  const first = storeAt(nowMs, original);
  const second = storeAt(nowMs + 1, original);
  const fromFirst = storeAt(nowMs + 2, first);
  const stores = [original, first, second, fromFirst];
  for (const [at, store] of stores.entries()) {
    assertEquals(stores.map((other) => supersedes(store, other)), stores.map((_, index) => index < at), store);
    assert(!supersedes(store, storeAt(0)) && !supersedes(storeAt(2 * nowMs), store));
  }
  assertEquals(stores.map((store) => continues(fromFirst, store)), [true, true, false, false]);
  const withWrongClock = storeAt(1, first);
  assert(supersedes(withWrongClock, first) && !supersedes(first, withWrongClock));
  const twin = storeAt(nowMs, original);
  assert(supersedes(twin, first) !== supersedes(first, twin));
});

Deno.test("store ids: the lineage is bounded, and keeps the newest stores", () => {
  let store = storeAt(nowMs);
  for (let count = 0; count < 100; count++) {
    const former = store;
    store = storeAt(nowMs, former);
    assert(continues(store, former), `restore ${count + 1}`);
  }
  assert(store.length < 600, store);
});

Deno.test("sequence numbers: the replicated formulas are unchanged", () => {
  assertEquals(firstShardSequenceBefore13(256, nowMs), 3_534_796_800_000);
  assertEquals(firstShardSequenceBefore13(maxShardCount, nowMs), 3_534_796_800_000 / 16);
  assertEquals(firstSequence(nowMs, shardScale), 16 * nowMs - 2 ** 39);
  const saved = firstSequence(nowMs, shardScale) + 5;
  assertEquals(restoredSequence(storeAt(nowMs + 10), saved, nowMs), 16 * nowMs + 160);
  assertEquals(restoredSequence("id of an earlier release", saved, nowMs), 16 * nowMs);
  assert(restoredSequence(storeAt(nowMs - 10), saved, nowMs) > saved + 2 ** 38);
  for (const wrongMs of [0, 8e15]) {
    assert(Math.max(firstShardSequenceBefore13(1, wrongMs), firstSequence(wrongMs, shardScale)) < maxCounter / 4);
  }
});

Deno.test("sequence numbers: a restore exceeds 64 restores in a row by 0.17.0, each of which added 2^38", () => {
  const first = firstShardSequenceBefore13(1, nowMs);
  assert(restoredSequence(storeAt(nowMs), first, nowMs) > first + 64 * 2 ** 38);
});

Deno.test("sequence numbers: the index of all shards is a safe integer, which each command changes", () => {
  for (const count of [1, 256, 1_000, maxShardCount]) {
    for (const year of [2027, 2070]) {
      const indexes = Array.from({ length: count }, () => restoredSequence(storeAt(Date.UTC(year, 0)), 0, nowMs));
      const sum = indexes.reduce(addIndex, 0);
      assert(Number.isSafeInteger(sum + 1), `${count} shards`);
      assertEquals(indexes.with(0, indexes[0] + 1).reduce(addIndex, 0), sum + 1);
    }
  }
});

Deno.test("sequence numbers: new shards start at a time-based number only if the configure command sets isScoped", () => {
  for (const isScoped of [false, true]) {
    const machine = new ShardGroupMachine(1);
    for (const [index, next] of [firstConfiguration(2), configuration(1, 1, 1)].entries()) {
      const command = groupCommandCodec.decode(
        groupCommandCodec.encode({ kind: "configure", configuration: next, isScoped }),
      );
      machine.apply(command, { index, term: 1, clusterTimeMs: nowMs });
    }
    assertEquals(machine.state.serving.get(1)?.sequence, isScoped ? firstSequence(nowMs, shardScale) : 0);
  }
});
