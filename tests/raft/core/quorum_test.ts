/**
 * Quorums of simple and joint configurations.
 *
 * @module
 */
import { assertEquals, assertThrows } from "@std/assert";
import {
  emptyConfiguration,
  hasQuorum,
  jointConfiguration,
  quorumMin,
  simpleConfiguration,
} from "../../../raft/core/configuration.ts";
import type { Configuration } from "../../../raft/core/types.ts";

const reached: Readonly<Record<string, number>> = { a: 7, b: 5, c: 3, d: 1 };

function minOf(configuration: Configuration): number {
  return quorumMin(configuration, (member) => reached[member] ?? 0);
}

Deno.test("quorumMin is the value reached by a majority of the voters or, in a joint configuration, by both majorities", () => {
  assertEquals(minOf(simpleConfiguration(["a"])), 7);
  assertEquals(minOf(simpleConfiguration(["a", "b", "c"])), 5);
  assertEquals(minOf(simpleConfiguration(["a", "b", "c", "d"])), 3, "three of four");
  assertEquals(minOf(simpleConfiguration(["c", "d"], ["a", "b"])), 1, "learners do not count");
  const joint = jointConfiguration(simpleConfiguration(["a", "b", "c"]), simpleConfiguration(["a", "b", "c", "d"]));
  assertEquals(minOf(joint), 3);
});

Deno.test("a configuration without voters never has a quorum", () => {
  assertEquals(minOf(emptyConfiguration), -Infinity);
  assertEquals(minOf({ ...emptyConfiguration, learners: ["a"] }), -Infinity);
  assertEquals(hasQuorum(emptyConfiguration, () => true), false);
});

Deno.test("a configuration needs a voter, and a joint configuration cannot start another change", () => {
  const current = simpleConfiguration(["a"]);
  assertThrows(() => simpleConfiguration([], ["a"]), Error, "at least one voter");
  assertThrows(() => jointConfiguration(current, emptyConfiguration), Error, "at least one voter");
  const joint = jointConfiguration(current, simpleConfiguration(["b"]));
  assertThrows(() => jointConfiguration(joint, current), Error, "must be left");
});
