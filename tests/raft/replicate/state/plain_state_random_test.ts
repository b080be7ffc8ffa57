/** Random programs have the same effect on a PlainState as on ordinary objects, and no effect if they throw. */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { copyPlain, StateError } from "../../../../raft/replicate/state/copy.ts";
import { encodePlain } from "../../../../raft/replicate/state/codec.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { randomPlain, runProgram } from "./random_program.ts";
import { scaled } from "../../../support/scaled.ts";
import { slow } from "../../../support/slow.ts";

function randomState(random: SeededRandom): object {
  // These are keys that the random programs use.
  return {
    a: [5, randomPlain(random, 2), 3, randomPlain(random, 2), { date: new Date(5), bytes: new Uint8Array(3) }],
    b: new Map([["a", randomPlain(random, 2)], ["b", randomPlain(random, 2)], ["cd", 1]]),
    cd: new Set([1, 2, 3]),
    7: randomPlain(random, 3),
  };
}

slow.test("plain state: random commands have the same effect as on ordinary objects, and no effect if they throw", () => {
  let undone = 0;
  let refused = 0;
  for (let seed = 0; seed < scaled(200); seed++) {
    const random = new SeededRandom(`program ${seed}`);
    let model = copyPlain(randomState(random), "model");
    const state = new PlainState(model);
    for (let command = 0; command < 12; command++) {
      const before = state.encode();
      const { entries } = state;
      const steps = random.integer(30);
      const program = (part: object) => runProgram(part, random.stream(`command ${command}`), steps);
      if (random.chance(0.4)) {
        const error = new Error("roll back");
        const thrown = assertThrows(() =>
          state.run((part) => {
            program(part);
            throw error;
          })
        );
        assert(thrown === error || thrown instanceof StateError, `seed ${seed}, command ${command}: ${thrown}`);
        assertEquals(state.encode(), before, `seed ${seed}, command ${command}: the rollback is incomplete`);
        assertEquals(state.entries, entries);
        undone++;
        continue;
      }
      let same: PlainState<object>;
      let expected: unknown;
      const next = copyPlain(model, "model");
      try {
        expected = program(next);
        // Copy the model's result. If one object is stored in two places, the copy has two separate objects, as the
        // state under test does.
        same = new PlainState(next);
      } catch (error) {
        assert(error instanceof StateError, `seed ${seed}, command ${command}: ${error}`);
        assertThrows(() => state.run(program), StateError);
        assertEquals(state.encode(), before, `seed ${seed}, command ${command}: the rollback is incomplete`);
        refused++;
        continue;
      }
      const seen = state.run(program);
      assertEquals(encodePlain(seen, "seen"), encodePlain(expected, "expected"), `seed ${seed}, command ${command}`);
      assertEquals(state.encode(), same.encode(), `seed ${seed}, command ${command}`);
      assertEquals(state.entries, same.entries, `seed ${seed}, command ${command}: entries`);
      model = copyPlain(next, "model");
      if (random.chance(0.2)) state.decode(state.encode());
      assertEquals(state.encode(), same.encode(), `seed ${seed}, command ${command}: restored`);
    }
  }
  assert(undone > scaled(600), `only ${undone} commands threw`);
  assert(refused > scaled(20), `only ${refused} commands were refused`);
});
