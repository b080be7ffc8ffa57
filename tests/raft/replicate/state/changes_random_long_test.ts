/**
 * Runs random commands on three states. The leader's state records the changes, a follower's state replays them, and
 * ordinary objects serve as a model. All three must stay equal, even when a command throws.
 */
import { assert, assertEquals } from "@std/assert";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import { ReplicatedMap } from "../../../../raft/replicate/state/replicated_map.ts";
import { copyPlain, StateError } from "../../../../raft/replicate/state/copy.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";
import type { Growth } from "../../../../raft/replicate/state/size.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { randomPlain, runProgram } from "./random_program.ts";

type Properties = Record<string, unknown>;

function randomState(random: SeededRandom): object {
  const many = Array.from({ length: 12 }, (_, at) => at);
  return {
    a: [5, randomPlain(random, 2), { date: new Date(5), bytes: new Uint8Array(3) }, ...many],
    b: new Map<unknown, unknown>([["a", randomPlain(random, 2)], ["cd", 1], ...many.map((at) => [at, at] as const)]),
    cd: new Set([1, 2, 3, ...many]),
    7: randomPlain(random, 3),
    10: Object.fromEntries(many.map((at) => [`k${at}`, randomPlain(random, 1)])),
    large: new ReplicatedMap(many.map((at) => [at, "x".repeat(30)])),
    shelf: [{ map: new ReplicatedMap([[1, new Set(["y".repeat(300)])]]) }],
    canvas: new Uint8Array(5000),
  };
}

function changeLarge(state: Record<string, ReplicatedMap<number, unknown>>, random: SeededRandom): void {
  const name = random.pick(["large", "other"]);
  const map = state[name] ??= new ReplicatedMap([[1, 1]]);
  const kind = random.integer(40);
  if (kind === 0) map.clear();
  else if (kind === 1) delete state[name];
  else if (kind === 2) state[name] = new ReplicatedMap([[random.integer(50), "new"]]);
  else if (kind < 12) map.delete(random.integer(50));
  else map.set(random.integer(50), randomPlain(random, 2));
}

interface Shelved {
  large?: ReplicatedMap<number, unknown>;
  shelf?: { map: ReplicatedMap<number, unknown> }[];
  canvas?: Uint8Array;
}

/** Moves, copies and changes large values, whose changes have a compact encoding. */
function moveLarge(state: Shelved, random: SeededRandom): void {
  // Other steps may have deleted the fields.
  const shelf = state.shelf ??= [{ map: new ReplicatedMap([[1, "y".repeat(300)]]) }];
  const canvas = state.canvas ??= new Uint8Array(5000);
  const at = random.integer(shelf.length);
  const box = shelf[at];
  assert(box !== undefined);
  const large = state.large ?? box.map.copy();
  const paint = (canvas: Uint8Array) => {
    const start = random.integer(canvas.length);
    return canvas.fill(random.integer(256), start, start + random.pick([1, 1, 9, 4000]));
  };
  random.pick([
    () => [state.large, box.map] = [box.map, large],
    () => shelf[at] = { ...box },
    () => state.shelf = shelf.toReversed(),
    () => shelf.unshift({ map: large.copy() }) > 3 && shelf.pop(),
    () => shelf.push({ map: large }) > 3 && shelf.shift(),
    () => box.map.set(random.integer(3), new Set([random.integer(9), "z".repeat(300)])),
    () => box.map.delete(random.integer(3)),
    () => paint(canvas),
    () => state.canvas = paint(canvas.slice()),
  ])();
}

/** Replaces an object with a modified copy, as programs in an immutable style do. */
function replaceWhole(state: Properties, random: SeededRandom): void {
  const holder = random.chance(0.3) && Array.isArray(state.a) ? state.a as unknown as Properties : state;
  const keys = Object.keys(holder);
  if (keys.length === 0) return;
  const key = random.pick(keys);
  if (key === "shelf") return;
  const old = holder[key];
  const at = random.integer(9);
  const isOther = (_: unknown, index: number): boolean => index !== at;
  if (Array.isArray(old)) {
    holder[key] = random.pick([
      () => old.filter(isOther),
      () => old.map((item, index) => index === at ? random.integer(9) : item),
      () => [...old.slice(0, at), randomPlain(random, 1), ...old.slice(at)],
    ])();
  } else if (old instanceof Map) holder[key] = new Map([...old, [random.integer(9), at] as const].filter(isOther));
  else if (old instanceof Set) holder[key] = new Set([...old, random.integer(9)].filter(isOther));
  else if (typeof old === "object" && old !== null && Object.getPrototypeOf(copyPlain(old, "old")) === null) {
    const name = random.chance(0.5) ? Object.keys(old).at(-1) ?? "a" : random.pick(["k1", "k3", "x"]);
    const value = random.chance(0.5) ? (old as Properties)[name] : random.integer(9);
    // Mutate the old object before or after it is replaced, so that it no longer equals its copy on other replicas.
    if (random.chance(0.2)) delete (old as Properties)[name];
    holder[key] = { ...old, [name]: value };
    if (random.chance(0.2)) (old as Properties)[name] = value;
  }
}

/** Finds items in an array, moves them within the array, and then changes them through the earlier references. */
function changeMoved(list: unknown, random: SeededRandom): void {
  if (!Array.isArray(list)) return;
  list.push({ count: 0 }, { count: 1 });
  const found = list.filter((item) => typeof item?.count === "number");
  random.pick([() => list.shift(), () => list.reverse(), () => list.unshift(0), () => list.sort(() => -1)])();
  for (const item of found) item.count += random.integer(9);
}

/** Calls `Array.prototype` methods on the array, as lodash does, bypassing the proxy's own methods. */
function callBuiltIns(list: unknown, random: SeededRandom): void {
  if (!Array.isArray(list)) return;
  const { prototype } = Array;
  const [at, count] = [random.integer(list.length + 1), random.integer(3)];
  random.pick([
    () => prototype.splice.call(list, at, count),
    () => prototype.splice.call(list, at, count, "new", { item: at }, 3),
    () => prototype.unshift.call(list, { first: 1 }, 2),
    () => prototype.shift.call(list),
    () => prototype.pop.call(list),
    () => prototype.push.call(list, [1]),
    () => prototype.reverse.call(list),
    () => prototype.copyWithin.call(list, at, 1, 3),
    () => prototype.fill.call(list, 7, at, at + 1),
  ])();
}

/** Checks the bounds on which the quota relies, and returns the size after the command. */
function checkGrowth(before: number, { mapBytes, maxBytes, measure }: Growth): number {
  const after = measure();
  assert(after <= before + mapBytes + maxBytes, "the size exceeds its bound");
  if (maxBytes === 0) assertEquals(after, before + mapBytes);
  return after;
}

Deno.test("changes: random commands have the same effect on the leader, on a follower and on ordinary objects", () => {
  const counts = { done: 0, thrown: 0, refused: 0 };
  for (let seed = 0; seed < 150; seed++) {
    const random = new SeededRandom(`changes ${seed}`);
    let model = copyPlain(randomState(random), "model");
    const [leader, follower] = [new PlainState(model), new PlainState(model)];
    let { size } = leader;
    const admit = (growth: Growth): void => void (size = checkGrowth(size, growth));
    /** Records the changes of one or several commands. */
    let recorder = {
      to: new CborWriter(),
      last: null as object | null,
      maxBytes: () => Infinity,
      admit,
    };
    for (let command = 0; command < 12; command++) {
      const steps = random.integer(30);
      const throws = random.chance(0.2);
      const program = (state: object): unknown[] => {
        const drawn = random.stream(`command ${command}`);
        const seen = command % 3 === 0 ? [] : runProgram(state, drawn, steps);
        for (let step = 0; step < steps / 4; step++) {
          if (command % 2 === 1) moveLarge(state as Shelved, drawn);
          if (command % 2 === 0) replaceWhole(state as Properties, drawn);
          if (command % 3 === 0) callBuiltIns((state as Properties).a, drawn);
          if (command % 4 === 0) changeMoved((state as Properties).a, drawn);
          changeLarge(state as Record<string, ReplicatedMap<number, unknown>>, drawn);
        }
        if (throws) throw new Error("roll back");
        return seen;
      };
      const { length } = recorder.to;
      try {
        const seen = leader.run(program, recorder);
        const next = copyPlain(model, "model");
        assertEquals(seen, copyPlain(program(next), "seen"), `seed ${seed}, command ${command}: what it has read`);
        model = copyPlain(next, "model");
        counts.done++;
      } catch (error) {
        assert(
          throws ? !(error instanceof TypeError) : error instanceof StateError,
          `seed ${seed}, command ${command}: ${error}`,
        );
        assertEquals(recorder.to.length, length);
        counts[throws ? "thrown" : "refused"]++;
      }
      const expected = new PlainState(model);
      const isEntry = random.chance(0.5);
      if (isEntry) {
        assert(
          follower.repeat(recorder.to.finish()),
          `seed ${seed}, command ${command}: the changes do not match the state`,
        );
        recorder = { ...recorder, to: new CborWriter(), last: null };
      }
      for (const [who, state] of Object.entries(isEntry ? { leader, follower } : { leader })) {
        assertEquals(state.encode(), expected.encode(), `seed ${seed}, command ${command}: ${who}`);
        assertEquals(state.size, size, `seed ${seed}, command ${command}: size of the ${who}`);
        assertEquals(state.entries, expected.entries, `seed ${seed}, command ${command}: entries of the ${who}`);
      }
    }
  }
  assert(counts.done > 1000 && counts.thrown > 200, JSON.stringify(counts));
});
