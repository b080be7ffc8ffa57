/**
 * Benchmarks ReplicatedMap: `deno run --v8-flags=--expose-gc replicated_map.ts ENTRIES`. ENTRIES defaults to a million.
 * The program prints how long commands take, and the longest time for which a snapshot or a restore blocks the event
 * loop.
 *
 * @module
 */
import process from "node:process";
import { ReplicatedMap } from "../../raft/rsm/replicate/state/replicated_map.ts";
import { StateReader } from "../../raft/rsm/replicate/state/slices.ts";
import { PlainState } from "../../raft/rsm/replicate/state/state.ts";
import { reachableBytes } from "../lab/memory/reachable_bytes.ts";

interface Account {
  readonly name: string;
  readonly balance: number;
}

const entries = Number(Deno.args[0] ?? 1_000_000);
const commands = 100_000;

function timed<Result>(work: () => Result): { readonly ms: number; readonly result: Result } {
  // CPU time excludes other programs on the machine, but includes the garbage collector's threads.
  const before = process.cpuUsage();
  const result = work();
  const { user, system } = process.cpuUsage(before);
  return { ms: (user + system) / 1000, result };
}

function print(what: string, ms: number, unit: "ms" | "µs" = "ms"): void {
  console.log(`${what.padEnd(44)}${(unit === "ms" ? ms : 1000 * ms).toFixed(ms < 10 ? 2 : 0)} ${unit}`);
}

const emptyBytes = reachableBytes();
const state = new PlainState({ accounts: new ReplicatedMap<number, Account>() });
const fill = timed(() => {
  for (let first = 0; first < entries; first += 1000) {
    state.run(({ accounts }) => {
      for (let key = first; key < first + 1000; key++) accounts.set(key, { name: `account ${key}`, balance: 100 });
    });
  }
});
print("set, with 1000 sets per command", fill.ms / entries, "µs");
console.log(
  `memory per entry                            ${((reachableBytes() - emptyBytes) / entries).toFixed(0)} bytes`,
);

const transfer = (from: number, to: number, fails: boolean): void =>
  state.run(({ accounts }) => {
    for (const [key, amount] of [[from, -1], [to, 1]] as const) {
      const account = accounts.get(key);
      if (account !== undefined) accounts.set(key, { ...account, balance: account.balance + amount });
    }
    if (fails) throw new Error("refused");
  });
for (const fails of [false, true]) {
  const all = timed(() => {
    for (let command = 0; command < commands; command++) {
      try {
        transfer((command * 7919) % entries, (command * 104729) % entries, fails);
      } catch {
        // The command is expected to fail.
      }
    }
  });
  print(fails ? "transfer between two entries, rolled back" : "transfer between two entries", all.ms / commands, "µs");
}

print("digest of the state", timed(() => state.digest()).ms);
const snapshot = timed(() => state.slices());
print("snapshot, capture", snapshot.ms);
const slices: Uint8Array[] = [];
let longestMs = 0;
const written = timed(() => {
  const iterator = snapshot.result[Symbol.iterator]();
  while (true) {
    const next = timed(() => iterator.next());
    longestMs = Math.max(longestMs, next.ms);
    if (next.result.done) return;
    slices.push(next.result.value);
  }
});
print("snapshot, encode all slices", written.ms);
print("snapshot, the longest slice", longestMs);
console.log(`snapshot                                    ${slices.reduce((sum, { length }) => sum + length, 0)} bytes`);

const reader = new StateReader();
longestMs = 0;
const read = timed(() => {
  for (const slice of slices) longestMs = Math.max(longestMs, timed(() => reader.push(slice)).ms);
});
print("restore, decode all slices", read.ms);
print("restore, the longest slice", longestMs);
print("restore, replace the state", timed(() => state.restore(reader)).ms);
