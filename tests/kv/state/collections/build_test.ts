/** Builds and adoptions: invariants 5 and 6 of `kv/state/collections/mod.ts`. */
import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { ExpiryBudget } from "../../../../kv/machine/expiry.ts";
import { LenientRestore } from "../../../../kv/machine/lenient_restore.ts";
import type { Operation } from "../../../../kv/operations/mod.ts";
import { firstConfiguration } from "../../../../kv/shards/config.ts";
import { groupSlices } from "../../../../kv/shards/machine/snapshot.ts";
import { parseProgress } from "../../../../kv/state/collections/catalog.ts";
import { refused } from "../../../../kv/state/collections/refusals.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { firstVersions } from "../../../../kv/legacy/versions.ts";
import { setThresholds } from "../../../support/thresholds.ts";
import { configuration, configureAll, Group } from "../../shards/some_groups.ts";
import { by, declaration, Driver, listOf, oldCatalog, put, remove, uniqueBy } from "./driver.ts";

const email = uniqueBy("email");
const catalogKey = "u@meta/catalog";
const step: Operation = { kind: "buildIndexes", key: "u/" };
const tinySteps = (): Disposable => setThresholds({ "kvWork.step": 1 });

/** Returns a store at version 10 whose client has indexed the records "a", "b" and "c" by their equal addresses. */
function oldStore(): Driver {
  const driver = new Driver(10);
  for (const id of "abc") driver.run(put(`u/${id}`, { email: id }), put(`u@i/t0/s${id}#`, id));
  driver.run(put(catalogKey, oldCatalog(email)));
  return driver;
}

Deno.test("builds: the switch wakes the leader, which repairs an index of release 0.15 in place", () => {
  using _ = tinySteps();
  const driver = oldStore();
  const twin = { tag: "t1", ...email, ready: false };
  driver.run(put(catalogKey, { format: 1, indexes: [{ tag: "t0", ...email, ready: true }, twin] }));
  driver.run(put("u/a", { email: "z" }), remove("u/b"), put("u@i/t1/sc#", "c"), put("u@i/t0/~progress", "{}"));
  driver.run({ kind: "expire", key: catalogKey, ttlMs: 9 }, { kind: "expire", key: "u@i/t0/sc#", ttlMs: 9 });
  const notified: number[] = [];
  driver.machine.onLeases = (expiryMs) => notified.push(expiryMs);
  driver.switchTo(currentVersion);
  assertEquals([notified, driver.ids("u", email)], [[0], null]);
  driver.lead();
  assertEquals(driver.keys("u@"), ["u@i/t0/sc#", "u@i/t0/sz#", catalogKey]);
  assertEquals([driver.ids("u", email), driver.machine.state.expiries.size], [["c", "a"], 0]);
});

Deno.test("builds: a full store adopts an intact index", () => {
  using _ = tinySteps();
  const driver = oldStore();
  driver.store.setQuota(1);
  driver.switchTo(currentVersion);
  driver.lead();
  assertEquals(driver.count("u", email), 3);
});

Deno.test("builds: a lease that ends during an adoption leaves no entry behind", () => {
  using _ = tinySteps();
  const driver = oldStore();
  const lease = Number(driver.apply({ kind: "grantLease", ttlMs: 100 }));
  driver.run({ ...put("u/c", { email: "c" }), kind: "putWithLease", lease });
  driver.switchTo(currentVersion);
  assertEquals(driver.apply({ ...put("u/c", { email: "d" }), kind: "putKeepingTtl" }), refused("leased"));
  while (parseProgress(driver.store.read("u@meta/progress").value)?.phase !== "fill") driver.run(step);
  driver.run({ kind: "revokeLease", lease });
  driver.lead();
  assertEquals(driver.count("u", email), 2);
});

Deno.test("builds: an index that cannot be adopted stays enforced, and only a declaration tries it again", () => {
  const driver = oldStore();
  driver.run(put("u/d", { email: "a" }));
  driver.switchTo(currentVersion);
  assertEquals(driver.lead(), 1);
  const failure = { code: "taken", id: "d", holder: "a" } as const;
  assertEquals(driver.catalog("u")?.indexes, [{ tag: "t0", ...email, ready: true, failure }]);
  assertEquals(driver.apply(put("u/e", { email: "b" })), refused("taken", 0, "email", "b"));
  driver.run(remove("u/d"));
  assertEquals([driver.lead(), driver.ids("u", email)], [0, null]);
  assertEquals([driver.apply(declaration("u", [email])), driver.ids("u", email)], [0, ["a", "b", "c"]]);
});

Deno.test("builds: a failed build records why, and leaves nothing else behind", () => {
  using _ = tinySteps();
  const causes: Record<string, (driver: Driver) => void> = {
    taken: (driver) => driver.run(put("u/9", { email: 0 })),
    notAnObject: (driver) => driver.run(put("u/9", "[]")),
    unindexable: (driver) => driver.run(put("u/9", { email: [] })),
    leased(driver) {
      const lease = Number(driver.apply({ kind: "grantLease", ttlMs: 100 }));
      driver.run({ ...put("u/9", {}), kind: "putWithLease", lease });
    },
    storeFull(driver) {
      driver.run(put("u/9", { email: "x".repeat(2_000) }));
      driver.store.setQuota(driver.store.bytes + 1_500);
    },
  };
  for (const [code, cause] of Object.entries(causes)) {
    const driver = new Driver();
    driver.run(...listOf(3, (n) => put(`u/${n}`, { email: n })));
    cause(driver);
    driver.run(declaration("u", [email]));
    driver.lead();
    const failures = [{ ...email, code, id: "9", ...code === "taken" && { holder: "0" } }];
    assertEquals<unknown>(driver.catalog("u"), { indexes: [], failures, hasTwins: false });
    assertEquals(driver.keys("u@"), [catalogKey]);
    driver.run(remove("u/9"));
    driver.declare("u", email);
    assertEquals([driver.count("u", email), driver.catalog("u")?.failures], [3, []]);
  }
});

Deno.test("builds: an expired duplicate does not fail a build", () => {
  const driver = new Driver();
  driver.run({ ...put("u/1", { email: "a" }), kind: "putWithTtl", ttlMs: 1 }, put("u/2", { email: "a" }));
  driver.wait(1);
  driver.declare("u", email);
  driver.lead();
  assertEquals(driver.ids("u", email), ["2"]);
});

Deno.test("builds: a new build trusts no earlier progress, and never reuses a tag", () => {
  using _ = tinySteps();
  const driver = new Driver();
  driver.run(...listOf(5, (n) => put(`u/${n}`, { email: n })));
  const predicted = driver.restarted();
  predicted.run(remove("other"), declaration("u", [email]));
  const { tag } = predicted.catalog("u")!.indexes[0];
  driver.run(put("u@meta/progress", { tag, done: 4, phase: "fill", after: "3" }));
  driver.declare("u", email);
  assertEquals([driver.catalog("u")?.indexes[0].tag, driver.count("u", email)], [tag, 5]);
  while (driver.apply(declaration("u", [], "drop")) === 1);
  assertEquals([driver.keys("u@"), driver.keys("u/").length], [[], 5]);
  driver.declare("u", email);
  assertNotEquals(driver.catalog("u")?.indexes[0].tag, tag);
});

Deno.test("builds: a full store prunes, but declares nothing new; a catalog has at most 116 indexes", () => {
  const driver = new Driver();
  driver.declare("u", ...listOf(116, (n) => by(`f${n}`)));
  assertEquals(driver.apply(declaration("u", [email])), refused("reserved"));
  driver.store.setQuota(1);
  driver.run(declaration("u", [by("f0")], "prune"), declaration("u", [by("f0")]));
  assertEquals(driver.apply(declaration("u", [email])), { kind: "failed", reason: "storeFull" });
});

Deno.test("builds: after a lenient restore of wrong values, indexes are verified again", () => {
  const driver = new Driver();
  driver.declare("u", email);
  driver.run(put("u/1", { email: "a" }));
  const expected = driver.store.hash();
  driver.store.put("u/1", '{"email":"b"}');
  const lenient = new LenientRestore();
  lenient.wrongStore(driver.store, expected);
  lenient.acceptValues();
  assertEquals(driver.ids("u", email), null);
  driver.lead();
  assertEquals(driver.ids("u", email, { from: "sb" }), ["1"]);
});

Deno.test("builds: a shard has a collection only if all its keys are there, and a group takes one step at a time", () => {
  for (const hashTags of [false, true]) {
    const group = new Group(1, firstVersions.hasCollections - 1);
    const tagged = hashTags && { hashTags };
    configureAll([group], firstConfiguration(2, "", hashTags), { ...configuration(1, 1, 1), ...tagged });
    const execute = (shard: number, operation: Operation): unknown => {
      const result = group.run({ kind: "shard", shard, command: { kind: "plain", commands: [operation] } });
      assert(result.kind === "results");
      return result.results[0];
    };
    for (const shard of [0, 1]) execute(shard, put("{a}u@meta/catalog", oldCatalog(email)));
    const notified: number[] = [];
    group.machine.onLeases = (expiryMs) => notified.push(expiryMs);
    group.machine.usesVersion(currentVersion, 0);
    assertEquals(notified.map(Number.isFinite), [hashTags]);
    const budget = new ExpiryBudget();
    const proposed = [...group.machine.state.serving.values()].flatMap(({ store }) =>
      store.expiryOperations(0, budget)
    );
    assertEquals(proposed.filter(({ kind }) => kind === "buildIndexes").length, Number(hashTags));
    assertEquals(execute(0, declaration("{a}u", [email])), hashTags ? 0 : refused("reserved"));
    assertEquals(execute(0, declaration("u", [email])), refused("reserved"));
  }
});

Deno.test("builds: a member of a group that installs a snapshot knows which builds are due", async () => {
  const group = new Group(1);
  configureAll([group], firstConfiguration(1, "", true), { ...configuration(1, 1), hashTags: true });
  const commands = [put("{a}u@meta/catalog", oldCatalog(email))];
  group.run({ kind: "shard", shard: 0, command: { kind: "plain", commands } });
  const slices = Array.from(groupSlices(1, group.machine.state), (slice) => slice.slice());
  group.machine.discard();
  await group.machine.restore(ReadableStream.from(slices));
  assertEquals(group.machine.nextExpiryMs(0), 0);
});
