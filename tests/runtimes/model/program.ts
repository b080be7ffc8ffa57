/**
 * `RUNTIME program.js write|read SUBJECT SEED PORT PORT PORT PORT` compares a subject with a `Map` that gets the same
 * writes. `write` leaves a data directory and a backup in the working directory, and `read` continues from each.
 *
 * @module
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert";
import { Buffer } from "node:buffer";
import process from "node:process";
import type { Value } from "../../../mod.ts";
import { SeededRandom } from "../../../raft/testing/seeded_random.ts";
import { type Subject, subjects } from "./subjects.ts";
import { changes, filling, type Write } from "./workload.ts";

const [action, name, seed, ...ports] = process.argv.slice(2);
const { keyCount, open } = subjects[name as keyof typeof subjects];
const addresses = ports.map((port) => `127.0.0.1:${port}`);
const place = { dataDir: "data", addresses, backup: "backup" };

const random = new SeededRandom(Number(seed));
const roundsInSnapshots = [filling(random, keyCount), changes(random, keyCount)];
const roundInLog = changes(random, keyCount);

async function send(subject: Subject, writes: readonly Write[]): Promise<void> {
  const batchSize = 250;
  for (let at = 0; at < writes.length; at += batchSize) await subject.write(writes.slice(at, at + batchSize));
}

/** Grows the log until the node takes a snapshot by itself. */
async function causeSnapshot(subject: Subject): Promise<void> {
  const before = subject.snapshotIndex();
  const keys = Array.from({ length: 12 }, (_, at) => `padding/${at}/`);
  for (let round = 1; subject.snapshotIndex() === before; round++) {
    ok(round < 1_000, "The node takes no snapshot");
    await subject.write(keys.map((key) => [key, new Uint8Array(60_000).fill(round)]));
  }
  await subject.write(keys.map((key) => [key, null]));
}

function isEqual(found: Value | null, expected: Value | null | undefined): boolean {
  const areBytes = found instanceof Uint8Array && expected instanceof Uint8Array;
  return areBytes ? Buffer.compare(found, expected) === 0 : found === expected;
}

async function check(when: string, subject: Subject, rounds: readonly Write[][]): Promise<void> {
  const model = new Map(rounds.flat());
  const entries = await subject.entries();
  const wrong = entries.filter(([key, value]) => !isEqual(value, model.get(key))).map(([key]) => key);
  strictEqual(wrong.length, 0, `${when}, ${wrong.length} keys have wrong values, such as ${JSON.stringify(wrong[0])}`);
  const keys = [...model.keys()].filter((key) => model.get(key) !== null);
  const message = `${when}, the ${entries.length} keys are not the model's ${keys.length}`;
  deepStrictEqual(entries.map(([key]) => key).sort(), keys.sort(), message);
}

const written = [...roundsInSnapshots, roundInLog];
if (action === "write") {
  const subject = await open({ ...place, origin: "nothing" });
  // The log that a snapshot replaces is deleted only after the next one.
  for (const round of roundsInSnapshots) {
    await send(subject, round);
    await causeSnapshot(subject);
  }
  await send(subject, roundInLog);
  await check("After two snapshots", subject, written);
  await subject.saveBackup(place.backup);
} else {
  const restarted = await open({ ...place, origin: "directory" });
  await check("After the restart", restarted, written);
  const more = changes(random, keyCount);
  await send(restarted, more);
  await check("After further writes", restarted, [...written, more]);
  const restored = await open({ ...place, origin: "backup", dataDir: "restored", addresses: addresses.slice(2) });
  await check("After the restore", restored, written);
}
console.log("The state matches the model");
process.exit(0);
