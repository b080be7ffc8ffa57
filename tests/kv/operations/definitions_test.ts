/**
 * Checks the rules that every operation and query must follow, including those that are added later. Each failure
 * message says what to change.
 */
import { assert, assertEquals } from "@std/assert";
import { KeyCalls } from "../../../kv/client/key_calls.ts";
import { maxValueBytes } from "../../../kv/limits.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { type Operation, operationDefinitions, operations } from "../../../kv/operations/mod.ts";
import { lease as leaseLimits, prefix as prefixLimits } from "../../../kv/operations/operation.ts";
import { answerOf, definitionOf, isQuery, isSpanning, queries } from "../../../kv/operations/queries.ts";
import { kvProtocol } from "../../../kv/protocol.ts";
import { ShardClerk } from "../../../kv/shards/client/clerk.ts";
import type { Outcome } from "../../../kv/state/store.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import type { IntegerLimits, TextLimits } from "../../../raft/common/encoding/fields.ts";
import { FieldInspector, type Fields } from "../../../raft/common/encoding/shape.ts";
import { SeededRandom } from "../../../raft/testing/seeded_random.ts";
import { bytesOf, itemFrom, randomBytesOf } from "../../raft/common/encoding/random_items.ts";
import { releases } from "../../releases/releases.ts";
import { slow } from "../../support/slow.ts";

type Definition = typeof operationDefinitions[number];

/** The highest operation code in any release. Update it with each release. */
const lastReleasedCode = 43;

const releasedVersion = Math.max(...releases.map(({ clusterVersion }) => clusterVersion));

/** Returns the limits of the string and integer fields of an operation, except for fields inside lists. */
function limitsOf({ fields }: Definition): { readonly strings: TextLimits[]; readonly integers: IntegerLimits[] } {
  const strings: TextLimits[] = [];
  const integers: IntegerLimits[] = [];
  const io: Fields = new FieldInspector();
  io.text = io.textOrNull = (_text, limits) => String(strings.push(limits));
  io.integer = (_number, limits) => integers.push(limits);
  fields(io, {} as Operation);
  return { strings, integers };
}

Deno.test("operations: a new operation has a new code and an unreleased, documented cluster version", async () => {
  const page = await Deno.readTextFile(new URL("../../../kv/protocol.ts", import.meta.url));
  for (const { kind, code, since = 0 } of operationDefinitions) {
    assert(!isQuery({ kind }), `a query is also called ${kind}; choose another kind`);
    assert(code !== 0 && code !== 6, `code ${code} is reserved; give ${kind} one more than the highest code`);
    if (code <= lastReleasedCode) {
      assert(since <= releasedVersion, `the cluster version of ${kind} must not change`);
      continue;
    }
    // Nodes that run an existing release must never receive a new operation, so the operation must require a cluster
    // version that no release supports.
    assert(
      since > releasedVersion && since <= currentVersion,
      `set the \`since\` of ${kind} to currentVersion (raft/core/version.ts), which must be above ${releasedVersion}`,
    );
    const row = page.split("\n").find((line) => line.startsWith(` * | ${kind} `));
    assert(
      row?.includes(`since cluster version ${since}`),
      `give ${kind} and its cluster version a row in kv/protocol.ts`,
    );
  }
});

Deno.test("operations: access tokens cover every key and prefix that an operation names", () => {
  for (const definition of operationDefinitions) {
    const { kind, scope } = definition;
    if (scope === "store") continue;
    const { strings } = limitsOf(definition);
    const unchecked = strings.filter((limits) => !limits.isKey && !(scope === "prefix" && limits === prefixLimits));
    assertEquals(
      unchecked.map(({ name }) => name),
      kind === "declareIndexes" ? ["the indexes"] : [],
      `tokens and shard routing ignore these fields of ${kind}; use the limits \`key\` for a key and io.value for data`,
    );
    assert(
      strings.length > 0 || kind === "transaction" || kind === "txn",
      `${kind} names no key; set its scope to "store"`,
    );
  }
});

Deno.test("operations: the ShardClerk can route every operation that it offers", () => {
  for (const definition of operationDefinitions) {
    const { kind, scope } = definition;
    assert(
      scope === "keys" || !(kind in KeyCalls.prototype) || Object.hasOwn(ShardClerk.prototype, kind),
      `${kind} has no key that selects a shard; override its method in ShardClerk, or move it from KeyCalls to StoreCalls`,
    );
    assert(
      scope !== "keys" || !limitsOf(definition).integers.includes(leaseLimits) || kind === "putWithLease",
      `lease ids differ between shards; handle ${kind} in leasesOf and withLeases of the ShardClerk, then exempt it here`,
    );
  }
});

/**
 * Executes a random operation. First it sets each of the operation's keys to `value` and gives the key a lease or a
 * TTL.
 */
function executeRandom(
  definition: Definition,
  random: SeededRandom,
  value: string,
): { readonly machine: KvMachine; readonly outcome: Outcome; readonly isChanged: boolean } {
  const operation = itemFrom(operations, randomBytesOf(definition, random));
  const machine = new KvMachine();
  let sequence = 0;
  const apply = (one: Operation): Outcome => machine.apply(one, { sequence: ++sequence, clusterTimeMs: 1 });
  const lease = Number(apply({ kind: "grantLease", ttlMs: 1_000 }));
  for (const key of kvProtocol.scopeOf?.(operation) ?? []) {
    if (key === "") continue;
    apply(
      random.chance(0.5) ? { kind: "putWithLease", key, value, lease } : { kind: "putWithTtl", key, value, ttlMs: 9 },
    );
  }
  const hash = machine.state.store.hash();
  const outcome = apply(operation);
  return { machine, outcome, isChanged: machine.state.store.hash() !== hash };
}

slow.test("operations: outcomes can be encoded, failures change nothing, and the state stays restorable", () => {
  const random = new SeededRandom("definitions");
  const largest = "x".repeat(maxValueBytes);
  for (const definition of operationDefinitions) {
    const { kind } = definition;
    for (let round = 0; round < 20; round++) {
      const { machine, outcome, isChanged } = executeRandom(definition, random, round === 0 ? largest : "1");
      const decoded = itemFrom(kvProtocol.result, bytesOf(kvProtocol.result, outcome));
      assertEquals(
        Object.keys(outcome).sort(),
        Object.keys(decoded).sort(),
        `${kind} must return only what it encodes`,
      );
      if (typeof outcome === "object" && outcome.kind !== "results") {
        assert(!isChanged, `${kind} changed keys and then failed; check its conditions before the first write`);
      }
      const { store, leases, expiries } = machine.state;
      for (const key of expiries.expired(Infinity, Infinity)) {
        assert(store.entry(key) !== undefined, `${kind} left the TTL of a deleted key; call setLifetime`);
      }
      for (const [key] of leases.freeze().byKey.range()) {
        assert(store.entry(key) !== undefined, `${kind} left a deleted key in its lease; call setLifetime`);
      }
      const restoring = new KvMachine().restoring();
      for (const slice of machine.snapshot()) restoring.push(slice);
      restoring.end();
    }
  }
});

/** One random query of each kind, with its definition. */
function sampleQueries() {
  const random = new SeededRandom("queries");
  return queries.definitions.map(definitionOf).map((definition) => {
    // Random ranges may exceed their joint limit.
    const { kind } = definition;
    if (kind.startsWith("connect")) return { ...definition, query: { kind, ranges: [], unless: [] } };
    // A random list of keys may be empty.
    const drawn = Array.from({ length: 8 }, () => itemFrom(queries, randomBytesOf(definition, random)));
    return { ...definition, query: drawn.find((query) => queries.keysOf(query).length > 0) ?? drawn[0] };
  });
}

Deno.test("queries: the scope fits the fields, and the ShardClerk can route every query that it offers", () => {
  for (const { kind, scope, expiresWith, query } of sampleQueries()) {
    if (typeof scope === "function") continue;
    const hasKeys = queries.keysOf(query).length > 0;
    assertEquals(scope === "keys", hasKeys, `${kind} needs the scope "keys" exactly if a field has the limits \`key\``);
    assert(expiresWith !== "keys" || hasKeys, `${kind} names no key; choose another expiresWith`);
    assert(
      hasKeys || isSpanning(query) || !(kind in KeyCalls.prototype) || Object.hasOwn(ShardClerk.prototype, kind),
      `${kind} has no key that selects a shard; override its method in ShardClerk, or move it from KeyCalls to StoreCalls`,
    );
  }
});

Deno.test("queries: only exports and sizes may report expired keys", () => {
  for (const { kind, expiresWith, query } of sampleQueries()) {
    // Index entries and the table of collections are in the store; `tests/kv/state/` checks their expiry.
    if (["rangeWithTtls", "sizes", "records", "find", "collections"].includes(kind)) continue;
    const read = new Set();
    const state = new Proxy(new KvMachine().state, {
      get(target, name) {
        read.add(name);
        return Reflect.get(target, name);
      },
    });
    answerOf(state, query);
    assert(!read.has("store"), `${kind} reads state.store, which includes expired keys; use state.live`);
    assert(!read.has("live") || expiresWith !== "nothing", `${kind} reads keys; name them in its expiresWith`);
  }
});
