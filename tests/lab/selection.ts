/**
 * The five labs of MIT 6.5840 ("the course") with their suites, and what `--filter` selects from them.
 *
 * @module
 */
import type { LabCase, SuiteName } from "./harness/lab_test_case.ts";
import type { MemoryCase } from "./memory/memory_case.ts";
import { type MapReduceCase, mapReduceCases } from "./scenarios/mapreduce.ts";
import { memoryCases } from "./scenarios/memory.ts";
import { labCases } from "./suites.ts";

/** A suite's lab, as `--filter` names it, and its topic. */
interface Suite {
  readonly lab: `lab${1 | 2 | 3 | 4 | 5}`;
  readonly topic: string;
}

const suites: Readonly<Record<SuiteName | "mapreduce", Suite>> = {
  mapreduce: { lab: "lab1", topic: "MapReduce" },
  kvsrv: { lab: "lab2", topic: "one key/value server, with Append (2024)" },
  kvsrv1: { lab: "lab2", topic: "one key/value server, with versions (since 2025)" },
  lock: { lab: "lab2", topic: "a lock on that server (since 2025)" },
  raft: { lab: "lab3", topic: "Raft" },
  rsm: { lab: "lab4", topic: "the replicated state machine (since 2025)" },
  kvraft: { lab: "lab4", topic: "the store on Raft, with Append (2024)" },
  kvraft1: { lab: "lab4", topic: "the store on Raft, with versions (since 2025)" },
  shardctrler: { lab: "lab5", topic: "the shard controller (2024)" },
  shardkv: { lab: "lab5", topic: "the sharded store (2024)" },
  shardcfg: { lab: "lab5", topic: "configurations (since 2025)" },
  shardkv1: { lab: "lab5", topic: "the sharded store and its controllers (since 2025)" },
};

/** Returns the lines of `--help` that list the suites. */
export function suiteList(): string {
  return Object.entries(suites).map(([name, { lab, topic }]) => `  ${lab}  ${name.padEnd(13)}${topic}`).join("\n");
}

/** The tests that some filters select, by how they are run. */
export interface Selection {
  readonly tests: readonly LabCase[];
  readonly memory: readonly MemoryCase[];
  readonly mapReduce: readonly MapReduceCase[];
}

/** A filter names a lab, or matches SUITE/NAME: as a prefix if it has a slash, and otherwise as a substring. */
function matches(suite: keyof typeof suites, name: string, filter: string): boolean {
  if (filter === suites[suite].lab) return true;
  const fullName = `${suite}/${name}`;
  return filter.includes("/") ? fullName.startsWith(filter) : fullName.includes(filter);
}

/** Returns the tests that match any of the filters, or all tests if there are no filters. */
export function select(filters: readonly string[]): Selection {
  const isSelected = (suite: keyof typeof suites, name: string): boolean =>
    filters.length === 0 || filters.some((filter) => matches(suite, name, filter));
  return {
    tests: labCases.filter(({ suite, name }) => isSelected(suite, name)),
    memory: memoryCases.filter(({ suite, name }) => isSelected(suite, name)),
    mapReduce: mapReduceCases.filter(({ name }) => isSelected("mapreduce", name)),
  };
}
