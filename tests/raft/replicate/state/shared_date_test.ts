/** A Date in two places is refused like any other object, because the state would split it. */
import { assertEquals, assertThrows } from "@std/assert";
import { StateError } from "../../../../mod.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { ObjectMachine } from "../../../../raft/replicate/object_machine.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";

type State = { start: Date; reminder: Date };

const initial = (): State => ({ start: new Date(1), reminder: new Date(2) });
const recorder = () => ({ to: new CborWriter(), last: null, maxBytes: () => 1000, onAltered() {} });

const sharing: Record<string, (state: State) => void> = {
  "new": (state) => void (state.start = state.reminder = new Date(1)),
  "stored": (state) => void (state.reminder = state.start),
};

for (const [name, share] of Object.entries(sharing)) {
  Deno.test(`a ${name} Date in two places is refused, except in a command of an old log entry`, () => {
    const state = new PlainState(initial());
    assertThrows(() => state.run(share, recorder()), StateError, "are one object");
    assertEquals({ ...state.read((state) => state) }, initial());
    state.run(share);
    state.run(({ start }) => start.setTime(5));
    assertEquals({ ...state.read((state) => state) }, { start: new Date(5), reminder: new Date(1) });
  });
}

Deno.test("a Date can be swapped, and cloned as the error advises", () => {
  const state = new PlainState(initial());
  state.run((state) => void ([state.start, state.reminder] = [state.reminder, state.start]), recorder());
  assertEquals({ ...state.read((state) => state) }, { start: new Date(2), reminder: new Date(1) });
  state.run((state) => void (state.reminder = structuredClone(state.start)), recorder());
  assertEquals({ ...state.read((state) => state) }, { start: new Date(2), reminder: new Date(2) });
});

Deno.test("a Date in two places of the initial state is refused", () => {
  const date = new Date(0);
  assertThrows(() => new ObjectMachine({ start: date, reminder: date }, {}), StateError, "are one object");
});
