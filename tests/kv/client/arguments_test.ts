/** A call with invalid arguments fails immediately with a helpful message, and later calls still work. */
import { assert, assertEquals, assertMatch, assertThrows } from "@std/assert";
import { Barrier, Clerk, ClerkError, Election, KvServer, Lock, ShardClerk } from "../../../kv/mod.ts";
import { settle } from "../../support/manual_clock.ts";
import { FakeCluster } from "../fake_cluster.ts";

/** Casts any value to the expected type, to imitate an unchecked value such as the result of `request.json()`. */
function wrong<Type>(value: unknown): Type {
  return JSON.parse("[null]").fill(value)[0];
}

const nonStrings = [42, null, undefined, {}, ["a"], NaN, true, 1n, Symbol("s"), () => {}];
const nonCounts = ["1", null, {}, NaN, Infinity, 1.5, -1, 2 ** 53, 1n];

/** Each row has a name, the invalid values to try, and a call that takes such a value as one of its arguments. */
const calls: readonly [name: string, invalidValues: readonly unknown[], call: (clerk: Clerk, it: never) => unknown][] =
  [
    ["put key", [...nonStrings, ""], (clerk, it) => clerk.put(it, "v")],
    ["put value", nonStrings, (clerk, it) => clerk.put("k", it)],
    ["put lease", [...nonCounts, 0], (clerk, it) => clerk.put("k", "v", { lease: it })],
    ["putJson key", [...nonStrings, ""], (clerk, it) => clerk.putJson(it, 1)],
    ["append key", [...nonStrings, ""], (clerk, it) => clerk.append(it, "v")],
    ["append value", nonStrings, (clerk, it) => clerk.append("k", it)],
    ["putIfVersion key", [...nonStrings, ""], (clerk, it) => clerk.putIfVersion(it, "v", 0)],
    ["putIfVersion value", nonStrings, (clerk, it) => clerk.putIfVersion("k", it, 0)],
    ["putIfVersion version", [...nonCounts, undefined], (clerk, it) => clerk.putIfVersion("k", "v", it)],
    ["rename key", [...nonStrings, ""], (clerk, it) => clerk.rename(it, "l")],
    ["rename to", [...nonStrings, ""], (clerk, it) => clerk.rename("k", it)],
    ["delete", [...nonStrings, ""], (clerk, it) => clerk.delete(it)],
    ["deletePrefix", nonStrings, (clerk, it) => clerk.deletePrefix(it)],
    ["increment key", [...nonStrings, ""], (clerk, it) => clerk.increment(it)],
    ["increment by", ["1", null, NaN, 0.5, 2 ** 49], (clerk, it) => clerk.increment("n", it)],
    ["compareAndSet key", [...nonStrings, ""], (clerk, it) => clerk.compareAndSet(it, null, "v")],
    ["compareAndSet expected", [42, undefined, {}], (clerk, it) => clerk.compareAndSet("k", it, "v")],
    ["compareAndSet value", nonStrings, (clerk, it) => clerk.compareAndSet("k", null, it)],
    ["transaction", [42, null, undefined, "t"], (clerk, it) => clerk.transaction(it)],
    ["transaction compare", [42, null, {}, ["a"], [null]], (clerk, it) => clerk.transaction({ compare: it })],
    ["transaction then", [42, null, {}, ["a"], [{}]], (clerk, it) => clerk.transaction({ then: it })],
    ["transaction version", [...nonCounts, undefined], (clerk, it) => {
      return clerk.transaction({ compare: [{ key: "k", version: it }] });
    }],
    ["transaction value", nonStrings, (clerk, it) => {
      return clerk.transaction({
        then: [{ kind: "delete", key: "k" }],
        else: [{ kind: "append", key: "k", value: it }],
      });
    }],
    ["transaction kind", [42, undefined, "putIfVersion", "get"], (clerk, it) => {
      return clerk.transaction({ then: [{ kind: it, key: "k" }] });
    }],
    ["get", [...nonStrings, ""], (clerk, it) => clerk.get(it)],
    ["getBytes", [...nonStrings, ""], (clerk, it) => clerk.getBytes(it)],
    ["getJson", [...nonStrings, ""], (clerk, it) => clerk.getJson(it)],
    ["getWithVersion", [...nonStrings, ""], (clerk, it) => clerk.getWithVersion(it)],
    ["range prefix", [42, null, {}], (clerk, it) => clerk.range({ prefix: it })],
    ["range from", [42, null, {}], (clerk, it) => clerk.range({ from: it })],
    ["range to", [42, {}], (clerk, it) => clerk.range({ to: it })],
    ["range cursor", [42, {}], (clerk, it) => clerk.range({ prefix: "", cursor: it })],
    ["range limit", [...nonCounts, 0, 10_001], (clerk, it) => clerk.range({ limit: it })],
    ["range reverse", ["yes", 1, null, () => {}], (clerk, it) => clerk.range({ reverse: it })],
    ["keys limit", [...nonCounts, 0], (clerk, it) => clerk.keys({ limit: it })],
    ["scan pageSize", [...nonCounts, 0], (clerk, it) => clerk.scan({ pageSize: it }).next()],
    ["count prefix", [42, null, {}], (clerk, it) => clerk.count({ prefix: it })],
    ["watch target", [42, null, "k", {}], (clerk, it) => clerk.watch(it).next()],
    ["watch key", [...nonStrings, ""], (clerk, it) => clerk.watch({ key: it }).next()],
    ["watch prefix", nonStrings, (clerk, it) => clerk.watch({ prefix: it }).next()],
    ["watch fromIndex", [...nonCounts, 0], (clerk, it) => clerk.watch({ key: "k" }, { fromIndex: it }).next()],
    ["follow", [...nonStrings, ""], (clerk, it) => clerk.follow(it).next()],
    ["acquireLock name", [...nonStrings, ""], (clerk, it) => clerk.acquireLock(it, 1000)],
    ["acquireLock leaseMs", [...nonCounts, undefined, 99], (clerk, it) => clerk.acquireLock("l", it)],
    ["renewLock token", [...nonCounts, undefined, 0], (clerk, it) => clerk.renewLock("l", it)],
    ["releaseLock token", [...nonCounts, undefined, 0], (clerk, it) => clerk.releaseLock("l", it)],
    ["lockState", [...nonStrings, ""], (clerk, it) => clerk.lockState(it)],
    ["grantLease", [...nonCounts, undefined, 99], (clerk, it) => clerk.grantLease(it)],
    ["lease ttlMs", [...nonCounts, 99], (clerk, it) => clerk.lease({ ttlMs: it })],
    ["keepLeaseAlive", [...nonCounts, undefined, 0], (clerk, it) => clerk.keepLeaseAlive(it)],
    ["revokeLease", [...nonCounts, undefined, 0], (clerk, it) => clerk.revokeLease(it)],
    ["timeToLive", [...nonCounts, undefined, 0], (clerk, it) => clerk.timeToLive(it)],
    ["status", [...nonStrings, ""], (clerk, it) => clerk.status(it)],
    ["timeoutMs of a write", ["1", {}, NaN, 0, -1], (clerk, it) => clerk.put("k", "v", { timeoutMs: it })],
    ["timeoutMs of a read", ["1", {}, NaN, 0, -1], (clerk, it) => clerk.get("k", { timeoutMs: it })],
    ["timeoutMs of a range", ["1", {}, NaN, 0, -1], (clerk, it) => clerk.range({ timeoutMs: it })],
    ["Lock name", [...nonStrings, ""], (clerk, it) => new Lock(clerk, it).acquire()],
    ["Lock leaseMs", ["1", {}, NaN, -1, 99], (clerk, it) => new Lock(clerk, "l", { leaseMs: it }).tryAcquire()],
    ["Lock timeoutMs", ["1", {}, NaN, -1], (clerk, it) => new Lock(clerk, "l").acquire({ timeoutMs: it })],
    ["Election name", [...nonStrings, ""], (clerk, it) => new Election(clerk, it)],
    ["Election campaign", nonStrings, (clerk, it) => new Election(clerk, "e").campaign(it)],
    [
      "Election timeoutMs",
      ["1", {}, NaN, -1],
      (clerk, it) => new Election(clerk, "e").campaign("v", { timeoutMs: it }),
    ],
    ["Barrier name", [...nonStrings, ""], (clerk, it) => new Barrier(clerk, it, 2)],
    ["Barrier participants", [...nonCounts, undefined, 0], (clerk, it) => new Barrier(clerk, "b", it)],
    ["Barrier timeoutMs", ["1", {}, NaN, -1], (clerk, it) => new Barrier(clerk, "b", 2).enter({ timeoutMs: it })],
  ];

/** Returns the call's error, "resolved", or "pending" if it does not settle within this turn of the event loop. */
function outcomeOf(call: () => unknown): Promise<unknown> {
  const settled = (async () => await call())().then(() => "resolved", (error) => error);
  return Promise.race([settled, settle().then(() => "pending")]);
}

for (const [name, invalidValues, call] of calls) {
  Deno.test(`Clerk: an invalid argument fails immediately, and the next call works: ${name}`, async () => {
    await using cluster = await FakeCluster.start(1);
    await using clerk = cluster.clerk();
    for (const [turn, value] of invalidValues.entries()) {
      const what = `${name}: ${typeof value} ${typeof value === "number" ? value : ""}`;
      const error = await outcomeOf(() => call(clerk, wrong(value)));
      assert(error instanceof ClerkError, `${what}: ${error}`);
      assertEquals(error.code, "invalid", what);
      assertMatch(error.message, /^Cannot .*(?:: | ).* (?:give|use) /, what);
      await clerk.put("next", `${turn}`);
      assertEquals(await clerk.get("next"), `${turn}`);
    }
  });
}

Deno.test("Clerk: the error message for an invalid argument names the argument and says what to pass", async () => {
  await using cluster = await FakeCluster.start(1);
  await using clerk = cluster.clerk();
  const messages = async (...calls: (() => unknown)[]): Promise<string[]> => {
    const errors = await Promise.all(calls.map(outcomeOf));
    return errors.map((error) => error instanceof Error ? error.message : String(error));
  };
  const never = wrong<never>;
  assertEquals(
    await messages(
      () => clerk.put("age", never(42)),
      () => clerk.put(never(null), "v"),
      () => clerk.transaction({ then: [{ kind: "delete", key: "a" }, { kind: "put", key: "b", value: never([]) }] }),
      () => clerk.putIfVersion("k", "v", never("1")),
      () => clerk.range({ limit: -1 }),
      () => clerk.deletePrefix(never(undefined)),
      () => clerk.lockState(""),
      () => clerk.get("k", { timeoutMs: never("5") }),
    ),
    [
      'Cannot put "age": the value is a number; give a string or a Uint8Array, or use putJson',
      "Cannot put: the key is null; give a string",
      "Cannot run the transaction: operation 1: the value is an array; give a string or a Uint8Array, or use putJson",
      'Cannot putIfVersion "k": the version is a string; use 0 for a missing key, or the version that a read has returned',
      "Cannot read the range: limit is -1; use a whole number from 1 to 10000",
      "Cannot delete the keys with prefix: the prefix is undefined; give a string",
      'Cannot get the state of lock "": the name is empty; use at least one character',
      'Cannot get "k": timeoutMs is a string; give a positive number of milliseconds, or Infinity',
    ],
  );
});

Deno.test("Clerk: the constructor rejects a server list that is not a non-empty array of strings", () => {
  for (const servers of ["127.0.0.1:7001", 42, undefined, [42], []]) {
    assertThrows(() => new Clerk(wrong(servers)), ClerkError, "give a");
    assertThrows(() => new ShardClerk(wrong(servers)), ClerkError, "give a");
  }
});

Deno.test("a client's option for a key prefix is refused, because all keys are shared", async () => {
  await using server = await KvServer.inMemory();
  const clients = [
    (options: object) => server.clerk(options),
    (options: object) => new Clerk(["n1:1"], options),
    (options: object) => new ShardClerk(["n1:1"], options),
  ];
  for (const name of ["keyPrefix", "prefix", "namespace"]) {
    for (const create of clients) {
      assertThrows(() => create({ [name]: "ada/" }), ClerkError, `"${name}" is unknown; keys get no prefix`);
    }
  }
});
