/** Snapshots and recorded changes that are corrupt, or do not match the state. */
import { assertEquals, assertThrows } from "@std/assert";
import { type CborValue, encodeCbor } from "../../../raft/common/encoding/cbor.ts";
import { CborError } from "../../../raft/common/encoding/cbor_value.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { endFrame, frameOf } from "../../../raft/common/encoding/snapshot_frames.ts";
import { changeCodes, replayChanges, writeChanges } from "../../../raft/replicate/state/changes.ts";
import { decodePlain, encodeCopy } from "../../../raft/replicate/state/codec.ts";
import { StateError } from "../../../raft/replicate/state/copy.ts";
import { ObjectMachine } from "../../../raft/replicate/object_machine.ts";
import { PlainState } from "../../../raft/replicate/state/state.ts";

type Row = readonly [code: number, key: string, first: unknown, second?: unknown];

/** Encodes changes to the top-level properties of a state. */
function encodeChanges(...rows: readonly Row[]): Uint8Array {
  const to = new CborWriter();
  const changes = rows.map(([code, key, first, second]) => ({ container: null, code, keys: [key], first, second }));
  writeChanges({ to, last: null }, changes, Infinity, () => null);
  return to.finish();
}

function snapshotOf(frames: readonly CborValue[], root: unknown): Uint8Array {
  const [bytes, writer] = [new CborWriter(), new CborWriter()];
  for (const item of frames) bytes.raw(frameOf(writer, () => writer.value(item)));
  bytes.raw(endFrame);
  bytes.raw(encodeCopy(root));
  return bytes.finish();
}

Deno.test("replay: a change that does not match the state undoes the earlier changes of its entry", () => {
  const initial = () => ({ list: [1, 2, 3], object: { a: 1 }, date: new Date(0), count: 1 });
  const valid: readonly Row[] = [
    [changeCodes.order, "list", [2, 0, 1]],
    [changeCodes.set, "list", 0, 9],
    [changeCodes.set, "object", "b", 2],
  ];
  const cases: readonly (readonly [Row, string])[] = [
    [[changeCodes.set, "date", "a", 1], "on Date"],
    [[changeCodes.set, "count", "a", 1], "on number"],
    [[changeCodes.set, "missing", "a", 1], "on undefined"],
    [[changeCodes.add, "object", "a"], "on Object"],
    [[changeCodes.set, "list", 3, 1], "on Array"],
    [[changeCodes.splice, "list", [2, 2], []], "on Array"],
    [[changeCodes.order, "list", [1, 0]], "on Array"],
  ];
  for (const [invalid, text] of cases) {
    const target = { root: initial(), check: () => {} };
    assertThrows(() => replayChanges(encodeChanges(...valid, invalid), target), StateError, text);
    assertEquals(target.root, initial());
  }
});

Deno.test("replay: a machine rejects changes that do not match its state, and stays uninitialized", () => {
  const machine = new ObjectMachine({ list: [1] }, {});
  const digest = machine.digest();
  assertEquals(machine.repeat(encodeChanges([changeCodes.set, "list", 1, 2]), { sequence: 1, id: 1 }), false);
  assertEquals([machine.digest(), machine.isInitialized], [digest, false]);
});

Deno.test("state snapshot: a corrupt snapshot is rejected, and the state is kept", () => {
  const value = encodeCbor(1);
  const cases: readonly (readonly [Uint8Array, string])[] = [
    [snapshotOf([], 5), "must be an object"],
    [snapshotOf([[]], {}), "a ReplicatedMap that nothing refers to"],
    [snapshotOf([5], {}), "a frame must be an array"],
    [snapshotOf([["b", value, "a", value]], {}), "ascending keys"],
    [snapshotOf([["a", value], ["a", value]], {}), "ascending keys"],
    [snapshotOf([["a"]], {}), "and values"],
  ];
  const state = new PlainState({ count: 1 });
  for (const [bytes, text] of cases) {
    assertThrows(() => state.decode(bytes), CborError, text);
    assertEquals(state.read(({ count }) => count), 1);
  }
});

Deno.test("codec: a function cannot be encoded, and only a byte string can be decoded", () => {
  assertThrows(() => encodeCopy([() => {}]), CborError, "Cannot encode a function");
  assertThrows(() => decodePlain("text"), CborError, "byte string");
});
