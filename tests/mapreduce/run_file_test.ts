/**
 * A *run* is an intermediate file of key/value pairs, sorted by key. These tests cover round trips, detection of
 * corruption, and the order of merged pairs.
 */
import { assertEquals, assertLess, assertThrows } from "@std/assert";
import { Progress, StoppedError } from "../../mapreduce/context.ts";
import { JobError, MissingRunError } from "../../mapreduce/errors.ts";
import { maxMergeFiles } from "../../mapreduce/limits.ts";
import { fewerRuns, mergeRuns } from "../../mapreduce/tasks/merge.ts";
import { eachValue, RunReader, RunWriter } from "../../mapreduce/tasks/run_file.ts";
import { JobDirectory } from "./job_runs.ts";
import { slow } from "../support/slow.ts";

type Pairs = readonly (readonly [key: string, values: readonly string[]])[];

function write(path: string, pairs: Pairs): void {
  using writer = new RunWriter(path);
  for (const [key, values] of pairs) writer.add({ key, values, times: values.map(() => 1) });
  writer.finish();
}

/** Reads a run, and returns one `key=value` string for each value. */
function read(path: string): string[] {
  using reader = new RunReader(path);
  const pairs: string[] = [];
  while (reader.advance()) for (const value of eachValue(reader.group)) pairs.push(`${reader.group.key}=${value}`);
  return pairs;
}

function flat(pairs: Pairs): string[] {
  return pairs.flatMap(([key, values]) => values.map((value) => `${key}=${value}`));
}

const cases: readonly [what: string, pairs: Pairs][] = [
  ["zero pairs", []],
  ["an empty key and an empty value", [["", [""]]]],
  ["non-ASCII strings, line feeds and byte order marks", [["a\n\t", ["\ufeffß", "😀", "\0"]], ["日本", ["語"]]]],
  ["many values of one key", [["k", Array.from({ length: 50_000 }, (_, index) => String(index))]]],
  ["values larger than a block", [["a", ["x".repeat(200_000)]], ["b", ["y", "z".repeat(300_000)]]]],
  ["many keys", Array.from({ length: 30_000 }, (_, index) => [String(index).padStart(6, "0"), ["1"]] as const)],
];

for (const [what, pairs] of cases) {
  Deno.test(`runs: ${what} survive a round trip`, async () => {
    await using directory = await JobDirectory.create();
    const path = `${directory.path}/run`;
    write(path, pairs);
    assertEquals(read(path), flat(pairs));
  });
}

Deno.test("runs: half a surrogate pair is refused", async () => {
  await using directory = await JobDirectory.create();
  assertThrows(() => write(`${directory.path}/run`, [["a", ["\ud800"]]]), JobError, "not valid Unicode");
});

Deno.test("runs: a file that was truncated anywhere, or has any byte changed, is refused", async () => {
  await using directory = await JobDirectory.create();
  const path = `${directory.path}/run`;
  write(path, [["apple", ["1", "2"]], ["pear", ["3"]]]);
  const bytes = await Deno.readFile(path);
  for (let length = 0; length < bytes.length; length++) {
    await Deno.writeFile(path, bytes.subarray(0, length));
    assertThrows(() => read(path), MissingRunError);
  }
  for (let position = 0; position < bytes.length; position++) {
    const changed = bytes.slice();
    changed[position] = (changed[position] ?? 0) ^ 0x11;
    await Deno.writeFile(path, changed);
    assertThrows(() => read(path), MissingRunError);
  }
  await Deno.remove(path);
  assertThrows(() => read(path), MissingRunError);
});

Deno.test("runs: a merge yields all pairs sorted by key, and pairs with equal keys in the order of the runs", async () => {
  await using directory = await JobDirectory.create();
  const count = 2 * maxMergeFiles + 3;
  const expected: [key: string, run: number, value: string][] = [];
  const paths = Array.from({ length: count }, (_, run) => {
    const keys = Array.from({ length: 40 }, (_, index) => `k${(index * 7 + run * 3) % 50}`);
    const pairs = [...new Set(keys)].sort().map((key) => [key, [`${run}a`, `${run}b`]] as const);
    for (const [key, values] of pairs) for (const value of values) expected.push([key, run, value]);
    const path = `${directory.path}/run-${run}`;
    write(path, pairs);
    return path;
  });
  expected.sort((a, b) => a[0] < b[0] ? -1 : a[0] > b[0] ? 1 : a[1] - b[1]);
  const expectedPairs = expected.map(([key, , value]) => `${key}=${value}`);
  const few = fewerRuns(paths, directory.path, new Progress());
  assertEquals(few.length, 3);
  for (const merged of [mergeRuns(paths), mergeRuns(few)]) {
    const pairs: string[] = [];
    for (const group of merged) for (const value of eachValue(group)) pairs.push(`${group.key}=${value}`);
    assertEquals(pairs, expectedPairs);
  }
});

slow.test("runs: consecutive equal values are run-length encoded", async () => {
  await using directory = await JobDirectory.create();
  const path = `${directory.path}/run`;
  {
    using writer = new RunWriter(path);
    writer.add({ key: "a", values: ["1", "2", "1"], times: [1_000_000, 2, 1] });
    writer.finish();
  }
  assertLess(Deno.statSync(path).size, 100);
  const values = read(path);
  assertEquals([values.length, values.at(-4), values.at(-3), values.at(-1)], [1_000_003, "a=1", "a=2", "a=1"]);
});

Deno.test("runs: a merge stops at its next step when the task is asked to stop", async () => {
  await using directory = await JobDirectory.create();
  const paths = Array.from({ length: maxMergeFiles + 1 }, (_, run) => `${directory.path}/run-${run}`);
  for (const path of paths) write(path, [["a", ["1"]]]);
  const progress = new Progress();
  progress.stop();
  assertThrows(() => fewerRuns(paths, directory.path, progress), StoppedError);
});
