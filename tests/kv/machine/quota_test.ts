/**
 * Tests the *charges*: how many bytes each kind of data counts for in the store's quota. Before cluster version
 * 12, it counts encoded sizes until the command `countMemory`. See the invariants in `kv/state/memory.ts`.
 */
import { assert, assertEquals, assertNotEquals } from "@std/assert";
import type { Operation } from "../../../kv/operations/mod.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { firstVersions } from "../../../kv/legacy/versions.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { dataKinds } from "../../support/data_kinds.ts";
import { Replica, restoredFrom } from "../replica.ts";
import { slow } from "../../support/slow.ts";

const storeFull = { kind: "failed", reason: "storeFull" } as const;
const databaseFull = { kind: "refused", message: "The database is full: delete keys first." } as const;

const put = (key: string, value: string | Uint8Array): Operation => ({ kind: "put", key, value });
const leasedPut = (key: string): Operation => ({ kind: "putWithLease", key, value: "", lease: 1 });
const countMemory: Operation = { kind: "countMemory" };
const legacy = firstVersions.isCompact - 1;
const tableWrite = dataKinds["Deno KV"];

Deno.test("quota: the charges before cluster version 12 never change, because they are replicated", () => {
  const charges: readonly (readonly [Operation, before: number, after: number])[] = [
    [put("k", "abcd"), 149, 149],
    [put("k", "abcé"), 150, 153],
    [put("k", "abc€"), 151, 153],
    [put("k", "日本語"), 154, 154],
    [put("abc€", ""), 150, 152],
    [put("k", new Uint8Array(4)), 149, 469],
    [leasedPut("k"), 145, 242],
    [{ kind: "putWithTtl", key: "k", value: "", ttlMs: 1 }, 145, 339],
    [tableWrite(0, []), 0, 567],
    [dataKinds["expiring Deno KV"](0, []), 0, 577],
  ];
  for (const [operation, before, after] of charges) {
    assertEquals(
      [Replica.at(legacy, operation).bytes, Replica.at(legacy, countMemory, operation).bytes],
      [before, after],
    );
    assertEquals(Replica.at(legacy, operation, countMemory).bytes, after);
  }
});

Deno.test("quota: a full store refuses whatever adds memory, and changes nothing", () => {
  const replica = new Replica(put("text", "abcdef"), put("other", ""), leasedPut("leased"));
  replica.run({ kind: "setQuota", bytes: replica.bytes + 3 });
  const before = replica.machine.statistics();
  assertEquals(replica.run({ kind: "append", key: "text", value: "€g" }), storeFull);
  assertEquals(replica.run(put("text", "abcdefg€")), storeFull);
  assertEquals(replica.run(put("text", new Uint8Array(10))), storeFull);
  assertEquals(replica.run(leasedPut("other")), storeFull);
  assertEquals(replica.run({ kind: "rename", key: "leased", to: "other" }), storeFull);
  assertEquals(replica.run(tableWrite(0, [])), databaseFull);
  assertEquals(replica.machine.statistics(), before);
  assertEquals(replica.run(leasedPut("leased")), 2);
  assertEquals(replica.run({ kind: "append", key: "text", value: "€" }), 2);
});

Deno.test("quota: before cluster version 12, a full store also refuses a value that takes more memory in V8", () => {
  const replica = Replica.at(legacy, countMemory, put("text", "abcdef"), put("other", ""), leasedPut("leased"));
  replica.run({ kind: "setQuota", bytes: replica.bytes + 3 });
  const before = replica.machine.statistics();
  assertEquals(replica.run({ kind: "append", key: "text", value: "€" }), storeFull);
  assertEquals(replica.run(put("text", "abcde€")), storeFull);
  assertEquals(replica.run(put("text", new Uint8Array(1))), storeFull);
  assertEquals(replica.run(leasedPut("other")), storeFull);
  assertEquals(replica.run({ kind: "rename", key: "leased", to: "other" }), storeFull);
  assertEquals(replica.run(tableWrite(0, [])), databaseFull);
  assertEquals(replica.machine.statistics(), before);
  assertEquals(replica.run(leasedPut("leased")), 2);
  assertEquals(replica.run({ kind: "append", key: "text", value: "ghi" }), 2);
});

Deno.test("quota: a store that countMemory puts above its quota can be restored, and accepts writes that free memory", () => {
  const value = `€${"x".repeat(997)}`;
  const replica = Replica.at(
    legacy,
    { kind: "setQuota", bytes: 4_000 },
    put("a", value),
    put("b", value),
    put("c", value),
  );
  const digest = replica.machine.newerDigest();
  replica.run(countMemory);
  assertNotEquals(replica.machine.newerDigest(), digest);
  assert(replica.bytes > 6_000);
  assertEquals(restoredFrom(replica.machine.snapshot()).statistics(), replica.machine.statistics());
  assertEquals(replica.run(put("d", "")), storeFull);
  assertEquals([replica.run(put("a", value)), replica.run(put("a", "short"))], [2, 3]);
  assertEquals(replica.run({ kind: "delete", key: "b" }), 1);
  assertEquals(replica.run(put("d", "")), 1);
});

for (const [version, quotaBytes] of [[legacy, 2_000], [currentVersion, 700]]) {
  slow.test(`quota: after any writes at version ${version}, the size is within the quota, and equals that of a restored replica`, () => {
    const random = seededRandom(1);
    const pick = <Item>(...items: Item[]): Item => items[Math.floor(random() * items.length)] as Item;
    const key = (): string => pick("a", "b", "é", "key €", "😀".repeat(40));
    const value = (): string | Uint8Array =>
      pick<string | Uint8Array>("", "1", "é", "€", "x".repeat(90), new Uint8Array(30));
    const write = () =>
      pick<Extract<Operation, { kind: "transaction" }>["then"][number]>(
        { kind: "put", key: key(), value: value() },
        { kind: "append", key: key(), value: value() },
        { kind: "putWithLease", key: key(), value: value(), lease: pick(1, 2) },
        { kind: "delete", key: key() },
      );
    const replica = Replica.at(version, { kind: "grantLease", ttlMs: 60_000 }, countMemory);
    replica.run({ kind: "setQuota", bytes: quotaBytes });
    let refused = 0;
    for (let step = 0; step < 400; step++) {
      const outcome = replica.run(
        step === 350 ? { kind: "revokeLease", lease: 1 } : pick<Operation>(
          write(),
          { kind: "transaction", comparisons: [], then: [write(), write(), write()], else: [] },
          { kind: "rename", key: key(), to: key() },
          dataKinds[pick("Deno KV", "expiring Deno KV")](0, []),
        ),
      );
      if (typeof outcome !== "number" && "reason" in outcome && outcome.reason === "storeFull") refused++;
      assert(replica.bytes <= quotaBytes);
      assertEquals(restoredFrom(replica.machine.snapshot()).statistics(), replica.machine.statistics());
    }
    assert(refused > 10, `only ${refused} writes hit the quota`);
  });
}

Deno.test("quota: a machine that has discarded its state reports its last statistics until the restore ends", () => {
  const { machine } = new Replica(put("old", "€"));
  const newer = new Replica(put("a", ""), leasedPut("b")).machine;
  const before = machine.statistics();
  machine.discard();
  assertEquals([machine.state.store.size, machine.statistics()], [0, before]);
  assertEquals(restoredFrom(newer.snapshot(), machine).statistics(), newer.statistics());
});
