/**
 * Random commands for every table that shares the quota with the keys, and for collections.
 *
 * @module
 */
import type { Operation } from "../../kv/operations/mod.ts";
import type { SeededRandom } from "../../raft/testing/seeded_random.ts";
import { by, declaration, put, transaction, uniqueBy } from "../kv/state/collections/driver.ts";
import { drawVariedWrite } from "./varied_writes.ts";

const indexes = [uniqueBy("email"), by("team", "n"), by("tags[]"), uniqueBy("team", "tags[]"), by("id")];

/** `leases` are the ids of recent leases, and must not be empty. */
export function drawVariedCommand(random: SeededRandom, leases: readonly number[]): Operation {
  const word = () => random.pick(["", "a", "#", "я", "😀", "x".repeat(90)]) + random.integer(12);
  const name = random.pick(["u", "u/é"]);
  const key = () => `${random.pick([name, name, name, "plain"])}/${word()}`;
  const record = () =>
    random.chance(0.02) ? "no record" : {
      email: random.pick([null, word(), word(), word()]),
      ...random.chance(0.8) && { team: random.pick([true, word(), word()]) },
      n: random.chance(0.01) ? {} : random.integer(3),
      tags: Array.from({ length: random.integer(3) }, word),
    };
  const ttlMs = 1 + random.integer(200);
  const step = () =>
    random.pick(
      [
        put(key(), record()),
        put(key(), record()),
        { ...put(key(), record()), kind: "putWithTtl", ttlMs },
        { ...put(key(), record()), kind: "putKeepingTtl" },
        { ...put(`plain/${word()}`, word()), kind: "putWithLease", lease: random.pick(leases) },
        { kind: "expire", key: key(), ttlMs },
        { kind: "persist", key: key() },
        { kind: "delete", key: key() },
      ] as const,
    );
  const steps = () => transaction(Array.from({ length: 1 + random.integer(5) }, step));
  const once = { owner: "", fingerprint: "\xff", retentionMs: ttlMs, usesReserve: false, isAttempt: false };
  return random.pick<() => Operation>([
    step,
    step,
    step,
    steps,
    steps,
    () => drawVariedWrite(random),
    () => ({ kind: "rename", key: key(), to: key() }),
    () => ({ ...put(key(), record()), kind: "putIfVersion", version: 0 }),
    () => ({ kind: "idempotent", ...once, id: `\xe9${random.integer(30)}`, operations: [steps()] } as Operation),
    () => ({ kind: "buildIndexes", key: `${name}/` }),
    () =>
      random.pick<Operation>([
        { kind: "grantLease", ttlMs: 1_000 },
        { kind: "revokeLease", lease: random.pick(leases) },
        { kind: "deletePrefix", prefix: `${name}/${word().slice(0, -1)}`, limit: 5 },
        declaration(name, indexes.filter(() => random.chance(0.5)), random.pick(["add", "prune"] as const)),
      ]),
  ])();
}
