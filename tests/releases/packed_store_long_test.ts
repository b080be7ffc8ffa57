/**
 * Runs random commands against this store and that of 0.8.0, which kept each entry as an object. How a store lays out
 * its memory must not show in results, watch events, digests or snapshots.
 */
import { assert, assertEquals } from "@std/assert";
import { KvMachine } from "../../kv/machine/machine.ts";
import { answerShape } from "../../kv/operations/answers.ts";
import type { Operation } from "../../kv/operations/mod.ts";
import type { PageSelection } from "../../kv/operations/pages.ts";
import type { KvQuery } from "../../kv/operations/queries.ts";
import type { Step, WriteStep } from "../../kv/operations/steps.ts";
import type { Value } from "../../kv/values.ts";
import { CborWriter } from "../../raft/common/encoding/cbor_writer.ts";
import { overrideThresholds } from "../../raft/common/hooks/thresholds.ts";
import { SeededRandom } from "../../raft/testing/seeded_random.ts";
import { restoredFrom } from "../kv/replica.ts";
import { needingHistory } from "./history.ts";
import { alike, importRelease, type Release } from "./released_machine.ts";

/** Their order differs between UTF-8 and UTF-16. The prefixes U+D7FF and U+10FFFF end at a lone surrogate. */
const characters = ["a", "b", "/", "\0", "\x80", "é", "€", "\ud7ff", "\ufeff", "\uffff", "😀", "\u{10ffff}"];

class Commands {
  readonly #random: SeededRandom;
  readonly #keys: readonly string[];

  constructor(random: SeededRandom, keyCount: number) {
    this.#random = random;
    this.#keys = Array.from({ length: keyCount }, () => this.#text(1 + random.integer(5)));
  }

  key(): string {
    return this.#random.pick(this.#keys);
  }

  operation(): Operation {
    const random = this.#random;
    if (random.chance(0.004)) return { kind: "deletePrefix", prefix: this.#text(random.integer(2)), limit: 100 };
    if (random.chance(0.004)) return { kind: "setQuota", bytes: random.pick([20_000, 2 ** 30, 2 ** 31, 2 ** 31]) };
    if (random.chance(0.02)) return { kind: "expireKeys", limit: 20 };
    if (random.chance(0.05)) return { kind: "rename", key: this.key(), to: this.key() };
    if (random.chance(0.8)) return this.#write(this.key());
    const keys = [this.key(), this.key(), this.key()];
    const steps = (): Step[] => Array.from({ length: random.integer(7) }, () => this.#step(random.pick(keys)));
    const comparisons = [{ kind: "version", key: this.key(), version: random.integer(3) }] as const;
    return { kind: "txn", comparisons, then: steps(), else: steps(), hasFallback: true };
  }

  range(): PageSelection & { readonly kind: "range"; readonly maxBytes: number } {
    const random = this.#random;
    return {
      kind: "range",
      prefix: this.#text(random.integer(2)),
      from: this.#text(random.integer(2)),
      to: random.chance(0.3) ? this.key() : null,
      cursor: null,
      limit: 10,
      reverse: random.chance(0.5),
      keysOnly: random.chance(0.2),
      maxBytes: 100_000,
    };
  }

  #step(key: string): Step {
    if (this.#random.chance(0.8)) return this.#write(key);
    return this.#random.chance(0.5) ? { kind: "get", key } : this.range();
  }

  #write(key: string): WriteStep {
    const value = this.#value();
    const ttlMs = 100 + this.#random.integer(3_000);
    return this.#random.pick<WriteStep>([
      { kind: "put", key, value },
      { kind: "putKeepingTtl", key, value },
      { kind: "putWithTtl", key, value, ttlMs },
      { kind: "putWithTtl", key, value, ttlMs: 2 ** 33 },
      { kind: "append", key, value },
      { kind: "increment", key, by: 1 },
      { kind: "expire", key, ttlMs },
      { kind: "delete", key },
    ]);
  }

  #value(): Value {
    const random = this.#random;
    const length = random.chance(0.01) ? 8_190 + random.integer(5) : random.integer(random.pick([3, 60, 600]));
    if (random.chance(0.25)) return new Uint8Array(length).fill(random.integer(256));
    return random.chance(0.5) ? "".padEnd(length, String(random.uint32())) : this.#text(3).repeat(length / 8);
  }

  #text(length: number): string {
    return Array.from({ length }, () => this.#random.pick(characters)).join("");
  }
}

function replyOf(machine: KvMachine, query: KvQuery): unknown {
  const answer = machine.query(query);
  const writer = new CborWriter();
  answerShape.write(writer, answer);
  return ["kind" in answer ? answer : answer.value, writer.finish()];
}

/** Returns the kinds of outcomes that occurred. */
function run(releases: readonly Release[], seed: number): string[] {
  const random = new SeededRandom(seed);
  const leafSize = [4, 9, 128][seed % 3] ?? 0;
  const thresholds: Record<string, number> = {
    "kvPackedMap.leafSize": leafSize,
    "kvEntry.smallStoreKeys": seed % 5 === 0 ? 2 * leafSize : 0,
    "kvSnapshot.frameEntries": 7,
    "kvSnapshot.frameBytes": 1_000,
    "kvWatches.blockChanges": 5,
    "kvWatches.historyChanges": 200,
    "kvScrub.keys": 2,
  };
  using stack = new DisposableStack();
  for (const release of releases) stack.use(release.overrideThresholds((name) => thresholds[name]));
  const commands = new Commands(random, leafSize === 128 ? 1_500 : random.pick([20, 600]));
  const machines = releases.map((release) => new release.KvMachine());
  for (const machine of machines) {
    machine.usesVersion(10);
    if (seed % 2 === 0) machine.bootstrapped(0);
    if (seed % 4 < 2) {
      machine.apply({ kind: "keepVersions", above: 2 ** (31 + seed % 4) - 3 }, { sequence: 0, clusterTimeMs: 0 });
    }
  }
  const query = (query: KvQuery): unknown => alike(machines, (machine) => replyOf(machine, query));
  const outcomes = new Set<string>();
  let views: Iterator<Uint8Array>[][] = [];
  const openView = (take: (machine: KvMachine) => Iterable<Uint8Array> | null): void =>
    void views.push(machines.map((machine) => Iterator.from(take(machine) ?? [])));
  for (let sequence = 1; sequence <= 3_000; sequence++) {
    const operation = commands.operation();
    const context = { sequence, clusterTimeMs: 1_790_000_000_000 + 3 * sequence };
    const outcome = alike(machines, (machine) => machine.apply(operation, context));
    if (typeof outcome !== "number") outcomes.add("reason" in outcome ? `${outcome.kind} ${outcome.reason}` : "");
    alike(machines, (machine) => [machine.digest(), machine.newerDigest(), machine.statistics()]);
    const position = { index: Math.max(1, sequence - random.integer(10)), offset: 0 };
    alike(machines, ({ history }) => history.read({ key: "", isPrefix: true }, position, Infinity));
    const range = commands.range();
    query(random.pick<KvQuery>([range, { ...range, kind: "count" }, { kind: "get", key: commands.key() }]));

    if (random.chance(0.005)) openView((machine) => machine.snapshot());
    if (random.chance(0.005)) openView((machine) => machine.excerpt(range));
    if (random.chance(0.001)) views.shift();
    views = views.filter((pair) => !alike(pair, (view) => view.next()).done);
    if (random.chance(0.001)) machines.forEach((machine) => restoredFrom(machine.snapshot(), machine));
  }
  alike(machines, (machine) => Array.from(machine.snapshot(), (slice) => slice.slice()));
  return [...outcomes];
}

const history = needingHistory("0.8.0");

history.test("releases: the store behaves as that of 0.8.0 under random commands, with open views", async (test) => {
  const releases = [{ KvMachine, overrideThresholds }, await importRelease("0.8.0")];
  const outcomes: string[] = [];
  for (let seed = 1; seed <= 18; seed++) {
    assert(await test.step(`seed ${seed}`, () => void outcomes.push(...run(releases, seed))));
  }
  const rollbacks = ["wrongType", "notANumber", "storeFull"].map((reason) => `operationFailed ${reason}`);
  assertEquals(rollbacks.filter((outcome) => !outcomes.includes(outcome)), []);
});
