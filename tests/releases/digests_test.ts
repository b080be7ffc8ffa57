/**
 * Pins digests of text beyond Latin-1, as release 0.2.0 computes them. The keys in the logs of `replay/` are ASCII.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { ReplicatedMap } from "../../raft/replicate/state/replicated_map.ts";
import { PlainState } from "../../raft/replicate/state/state.ts";
import { SystemArea } from "../../raft/replicate/program/system_area.ts";

Deno.test("the state and the system area of a program keep their released digests", () => {
  const text = "é日😀";
  assertEquals(new PlainState({ [text]: text, map: new ReplicatedMap([[text, text]]) }).digest(), 1203722368);
  const system = new SystemArea();
  system.write(`k${text}`, text);
  assertEquals(system.digestWith(1), -1585680628);
});
