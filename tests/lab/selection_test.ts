/** Tests what `deno task test:lab --filter` selects, and that `docs/labs.md` states it correctly. */
import { assertEquals } from "@std/assert";
import { select } from "./selection.ts";
import { caseName } from "./suites.ts";

function namesOf(...filters: string[]): string[] {
  const { tests, memory, mapReduce } = select(filters);
  return [...mapReduce.map(({ name }) => `mapreduce/${name}`), ...[...tests, ...memory].map(caseName)];
}

function suitesOf(...filters: string[]): string[] {
  return [...new Set(namesOf(...filters).map((name) => name.split("/")[0] ?? ""))];
}

const labs = ["lab1", "lab2", "lab3", "lab4", "lab5"];

Deno.test("lab filter: each test belongs to exactly one lab", () => {
  assertEquals(labs.map((lab) => suitesOf(lab)), [
    ["mapreduce"],
    ["kvsrv", "kvsrv1", "lock"],
    ["raft"],
    ["rsm", "kvraft", "kvraft1"],
    ["shardctrler", "shardcfg", "shardkv", "shardkv1"],
  ]);
  assertEquals(labs.flatMap((lab) => namesOf(lab)).sort(), namesOf().sort());
});

Deno.test("lab filter: other text matches a substring, or with a slash a prefix", () => {
  assertEquals(suitesOf("raft"), ["raft", "kvraft", "kvraft1"]);
  assertEquals(suitesOf("raft/"), ["raft"]);
  assertEquals(namesOf("TestWc", "kvsrv/TestMemGet2"), ["mapreduce/wc (TestWc)", "kvsrv/TestMemGet2"]);
  assertEquals(namesOf("lab", "lab6"), []);
});

Deno.test("lab filter: the commands in the table of docs/labs.md select as many tests as it says", async () => {
  const page = await Deno.readTextFile(new URL("../../docs/labs.md", import.meta.url));
  const rows = [...page.matchAll(/`deno task test:lab --filter (\S+)(?: --seeds 1)?` +\| +(\d+) \|/g)];
  assertEquals(rows.map(([, lab, count]) => [lab, Number(count)]), labs.map((lab) => [lab, namesOf(lab).length]));
});
