/**
 * Runs random commands against this table of Deno KV and that of 0.9.0, which kept each entry as an object. The layout
 * must not show in results, answers, charges, digests or snapshots.
 */
import { assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { KvMachine } from "../../kv/machine/machine.ts";
import type { Operation } from "../../kv/operations/mod.ts";
import { tableEntryCodec } from "../../kv/state/open_kv/entry.ts";
import { encodings, type KvValue, type Mutation } from "../../kv/state/open_kv/messages.ts";
import { overrideThresholds } from "../../raft/common/hooks/thresholds.ts";
import { SeededRandom } from "../../raft/testing/seeded_random.ts";
import { mutation, u64, v8 } from "../kv/connect/store.ts";
import { restoredFrom } from "../kv/replica.ts";
import { needingHistory } from "./history.ts";
import { alike, importRelease, type Release } from "./released_machine.ts";

function randomKey(random: SeededRandom): string {
  const bytes = ["\0", "\x02", "a", "\x80", "\xff"];
  const key = Array.from({ length: 1 + random.integer(4) }, () => random.pick(bytes)).join("");
  return random.chance(0.005) ? key.padEnd(2_048, "\xfe") : key;
}

function randomValue(random: SeededRandom): KvValue {
  if (random.chance(0.5)) return random.pick([u64, u64, v8])(BigInt(random.uint32()));
  const length = random.chance(0.03) ? 8_191 + random.integer(3) : random.integer(random.pick([3, 60, 1_000]));
  return { data: new Uint8Array(length).fill(random.integer(256)), encoding: encodings.bytes };
}

function randomMutation(random: SeededRandom, nowMs: number): Mutation {
  const type = random.chance(0.7)
    ? "set"
    : random.pick(["delete", "sum", "min", "max", "setVersionstampedKey"] as const);
  // Many keys expire at the same time, so that their order matters.
  const roundMs = nowMs - nowMs % 100 + 100 * random.integer(5);
  const expireAtMs = random.pick([0, 0, 1, roundMs, roundMs, Number.MAX_SAFE_INTEGER]);
  return mutation(type, randomKey(random), randomValue(random), { expireAtMs });
}

function randomOperation(random: SeededRandom, nowMs: number): Operation {
  if (random.chance(0.02)) return { kind: "expireLeases" };
  if (random.chance(0.02)) return { kind: "setQuota", bytes: random.chance(0.15) ? 20_000 : 2 ** 30 };
  const checks = random.chance(0.1) ? [{ key: randomKey(random), version: 0 }] : [];
  const mutations = Array.from({ length: random.integer(5) }, () => randomMutation(random, nowMs));
  return { kind: "connectWrite", checks, mutations };
}

/** Returns the kinds of outcomes that occurred. */
function run(releases: readonly Release[], seed: number, smallKeys: number): Set<string> {
  const random = new SeededRandom(seed);
  const thresholds: Record<string, number | undefined> = {
    "kvEntry.smallStoreKeys": smallKeys,
    "kvPackedMap.leafSize": [4, 9, 128][seed % 3],
    "kvSnapshot.frameBytes": seed % 2 === 0 ? 1_000 : undefined,
    "connectTable.expiredKeys": 7,
    "connectTable.answerBytes": 2_000,
  };
  using stack = new DisposableStack();
  for (const release of releases) stack.use(release.overrideThresholds((name) => thresholds[name]));
  const machines = releases.map((release) => new release.KvMachine());
  for (const machine of machines) {
    machine.usesVersion(10);
    machine.bootstrapped(0);
  }
  const outcomes = new Set<string>();
  let views: Iterator<Uint8Array>[][] = [];
  for (let step = 1; step <= 1_200; step++) {
    const nowMs = 1_790_000_000_000 + step;
    const range = { start: randomKey(random), end: randomKey(random), limit: 14, reverse: random.chance(0.5) };
    const unless = random.chance(0.2) ? [{ key: range.start, version: 0 }] : [];
    const answers = machines.map((machine) => machine.query({ kind: "connect", ranges: [range], unless }));
    const operation = randomOperation(random, nowMs);
    const context = { sequence: 2 ** 32 - 600 + step, clusterTimeMs: nowMs };
    const outcome = alike(machines, (machine) => machine.apply(operation, context));
    outcomes.add(typeof outcome === "number" ? "done" : outcome.kind);
    // The write must not have changed the earlier answer.
    alike(answers, (answer) => answer);
    alike(machines, (machine) => [machine.digest(), machine.newerDigest(), machine.statistics()]);
    alike(
      machines,
      (
        { state: { table } },
      ) => [table.charge?.legacy ?? table.memoryBytes, table.nextExpiryMs, table.countExpired(nowMs + 9.5)],
    );

    if (random.chance(0.005)) views.push(machines.map((machine) => Iterator.from(machine.snapshot())));
    views = views.filter((pair) => !alike(pair, (view) => view.next()).done);
    if (step % 500 === 0) machines.forEach((machine) => restoredFrom(machine.snapshot(), machine));
  }
  alike(machines, (machine) => Array.from(machine.snapshot(), (slice) => slice.slice()));
  return outcomes;
}

const history = needingHistory("0.9.0");

history.test("releases: Deno KV's table behaves as that of 0.9.0 under random commands, in each layout", async (test) => {
  const releases = [{ KvMachine, overrideThresholds }, await importRelease("0.9.0")];
  const layouts = Object.entries({ small: 32_768, packed: 0, mixed: 150 });
  for (const [at, [layout, smallKeys]] of layouts.entries()) {
    for (let seed = 3 * at + 1; seed <= 3 * at + 3; seed++) {
      await test.step(`${layout}, seed ${seed}`, () => {
        const { write } = tableEntryCodec;
        let hasPacked = false;
        using _write = stub(tableEntryCodec, "write", (entry, target, start) => {
          hasPacked = true;
          write(entry, target, start);
        });
        assertEquals(run(releases, seed, smallKeys), new Set(["done", "checkFailed", "refused"]));
        assertEquals(hasPacked, layout !== "small");
      });
    }
  }
});
