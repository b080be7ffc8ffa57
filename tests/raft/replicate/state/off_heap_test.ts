/** A restore keeps the last values of a large state outside the heap, and nothing else shows it. */
import { assert, assertEquals } from "@std/assert";
import { isDeepStrictEqual } from "node:util";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { ObjectMachine } from "../../../../raft/replicate/object_machine.ts";
import { encodedEntries, ReplicatedMap } from "../../../../raft/replicate/state/replicated_map.ts";
import { encodeState, StateReader } from "../../../../raft/replicate/state/slices.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";

function mapOf<Value>(size: number, valueOf: (key: number) => Value): ReplicatedMap<number, Value> {
  return new ReplicatedMap(Array.from({ length: size }, (_, key) => [key, valueOf(key)]));
}

function countOffHeap(map: ReplicatedMap<number, unknown>): number {
  return [...encodedEntries(map, "")].filter(([, value]) => typeof value !== "string").length;
}

Deno.test("off the heap: a node's restore puts three quarters of its capacity on the heap, and all small values", () => {
  const valueOf = () => "x".repeat(2 ** 19);
  const full = { first: mapOf(20, valueOf), second: mapOf(11, valueOf), small: mapOf(3, String) };
  // The minimum capacity is 16 MiB.
  const machine = new ObjectMachine(full, {}, undefined, undefined, { platform: { heapLimitBytes: 1 } });
  const restoring = machine.restoring();
  restoring.push(encodeState(full));
  restoring.end(0);
  assertEquals(machine.state.read((state) => Object.values(state).map(countOffHeap)), [0, 7, 0]);
});

Deno.test("off the heap: commands have the same results, changes, digest, size and snapshot", () => {
  const valueOf = (key: number) => ({ text: `é${key}`.repeat(key % 2 === 0 ? 100 : 2_000), tags: new Set([key]) });
  const initial = () => ({ map: mapOf(8, valueOf), twin: mapOf(8, valueOf), other: mapOf(0, valueOf) });
  const commands: ((state: ReturnType<typeof initial>) => unknown)[] = [
    (state) => void (state.other = state.map),
    ({ map }) => [map.get(0), [...map.entries({ from: 6 })]],
    ({ map }) => map.get(1)?.tags.add(9) === map.get(1)?.tags,
    ({ map }) => [...map.values({ limit: 3 })].map(({ tags }) => tags.add(10).size),
    ({ map }) => map.update(3, (value) => void (value.text += "!")),
    ({ map }) => [map.delete(4), map.set(5, valueOf(0)).size],
    ({ map, twin }) => twin.assign(map),
  ];
  const historyWith = (heapBytes: number, offHeap: number[]): unknown[] => {
    const state = new PlainState(initial());
    const reader = new StateReader(heapBytes);
    const bytes = state.encode().slice();
    reader.push(bytes);
    state.restore(reader);
    bytes.fill(0);
    assertEquals(state.read(({ map, twin }) => [map, twin].map(countOffHeap)), offHeap);
    return commands.map((command) => {
      const to = new CborWriter();
      const result = state.run(command, { to, last: null, maxBytes: () => Infinity });
      return [result, to.finish(), state.digest(), state.size, state.encode()];
    });
  };
  const expected = historyWith(Infinity, [0, 0]);
  for (const history of [historyWith(0, [8, 8]), historyWith(1, [7, 8])]) {
    // A diff of the snapshots would take minutes.
    for (const [at, command] of commands.entries()) assert(isDeepStrictEqual(history[at], expected[at]), `${command}`);
  }
});
