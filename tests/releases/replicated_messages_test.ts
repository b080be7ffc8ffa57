/**
 * Pins the wording of messages that are part of the meaning of a log entry, or of the protocol. If a test here fails,
 * restore the wording: nodes of two releases would diverge. A new result carries a code, and the client words it.
 *
 * The tables are pinned in `replicated_messages.json`. Its section `caught` was recorded with the code of 0.1.0-early.
 */
import { assertEquals } from "@std/assert";
import { replicatedMessages as denoKv } from "../../kv/state/open_kv/replicated_messages.ts";
import { replicatedMessages as store } from "../../kv/state/replicated_messages.ts";
import { replicatedMessages as mapReduce } from "../../mapreduce/protocol/replicated_messages.ts";
import { wireMessages as wire } from "../../raft/common/encoding/wire_messages.ts";
import { ObjectMachine } from "../../raft/replicate/object_machine.ts";
import { decodePlain, encodePlain } from "../../raft/replicate/state/codec.ts";
import { ReplicatedMap } from "../../raft/replicate/state/replicated_map.ts";
import { replicatedMessages as replicate } from "../../raft/replicate/state/replicated_messages.ts";
import { replicatedMessages as tokens } from "../../raft/rsm/service/replicated_messages.ts";
import pinned from "./replicated_messages.json" with { type: "json" };

type Table = Readonly<Record<string, string | ((...values: never[]) => string)>>;

/** Returns the messages of a table, with a placeholder for each parameter. */
function wordingOf(table: Table): Record<string, string> {
  const placeholders = ["<1>", "<2>", "<3>", "<4>"] as never[];
  return Object.fromEntries(
    Object.entries(table).map(([name, entry]) => [name, typeof entry === "string" ? entry : entry(...placeholders)]),
  );
}

Deno.test("replicated messages keep their released wording", () => {
  const tables = Object.entries({ store, denoKv, tokens, mapReduce, replicate, wire });
  assertEquals(Object.fromEntries(tables.map(([name, table]) => [name, wordingOf(table)])), pinned.tables);
  assertEquals(
    mapReduce.failed(mapReduce.task("publish", 0), 3, "x"),
    "the publish task has failed three times, at last with:\nx",
  );
});

interface State {
  readonly object: { value?: unknown };
  readonly list: number[];
  readonly set: Set<unknown>;
  readonly map: ReplicatedMap<string, unknown>;
}

/** The state as an earlier command saw it. */
let leaked: State | undefined;

/** Invalid commands. Most fail at once, so that they can catch the error. */
const mistakes: Readonly<Record<string, (state: State) => unknown>> = {
  objectAsKey: (state) => state.set.add({}),
  cannotStore: (state) => state.object.value = () => {},
  instance: (state) => state.object.value = new URL("file:///"),
  promise: (state) => state.object.value = Promise.resolve(),
  iterator: (state) => state.object.value = [].values(),
  symbolAsKey: (state) => state.object.value = { [Symbol()]: 1 },
  hole: (state) => state.object.value = new Array(1),
  tooLargeToCopy: (state) => state.object.value = new Array(30_001).fill(0),
  tooDeep: (state) => state.object.value = JSON.parse("[".repeat(101) + "]".repeat(101)),
  containsItself(state) {
    const list: unknown[] = [];
    list.push(list);
    state.object.value = list;
  },
  missingMapKey: (state) => state.map.set(undefined as never, 1),
  longMapKey: (state) => state.map.get("k".repeat(1001)),
  mapValueTooLarge: (state) => state.map.set("k", new Uint8Array(2 ** 20)),
  mapOutsideState: (state) => state.map.set("k", state.map),
  defineProperty: (state) => Object.defineProperty(state.object, "value", { value: 1 }),
  freeze: (state) => Object.freeze(state.object),
  setPrototype: (state) => Object.setPrototypeOf(state.object, {}),
  setSymbol: (state) => Reflect.set(state.object, Symbol(), 1),
  setItem: (state) => state.list[5] = 1,
  deleteItem: (state) => delete state.list[0],
  lengthen: (state) => state.list.length = 5,
  changedWhileSorting: (state) => state.list.sort(() => state.list.push(1)),
  setOnCollection: (state) => Reflect.set(state.set, "size", 1),
  deleteOnCollection: (state) => Reflect.deleteProperty(state.set, "size"),
  readAfterEnd: () => leaked?.list,
  writeAfterEnd: () => Reflect.set(leaked ?? {}, "list", []),
  random: () => Math.random(),
  now: () => Date.now(),
  date: () => new Date(),
  timer: () => performance.now(),
  uuid: () => crypto.randomUUID(),
  randomValues: () => crypto.getRandomValues(new Uint8Array(1)),
};

/** Applies each mistake as a log entry of cluster version 3. Returns the message that it caught, or else its result. */
function caughtMessages(): Record<string, unknown> {
  const initial: State = { object: {}, list: [1, 2], set: new Set(), map: new ReplicatedMap() };
  const machine = new ObjectMachine(initial, {
    leak: (state) => void (leaked = state),
    attempt(state, name: string) {
      try {
        mistakes[name]?.(state);
        return "nothing was thrown";
      } catch (error) {
        return (error as Error).message;
      }
    },
  });
  const context = { sequence: 1, clusterTimeMs: 0 };
  machine.apply({ kind: "initialize", state: machine.state.encode() }, context);
  const call = (name: string, argument: string): unknown => {
    const result = machine.apply({ kind: "call", name, argument: encodePlain(argument, "") as Uint8Array }, context);
    return result.kind === "done" ? decodePlain(result.value) : result;
  };
  call("leak", "");
  return Object.fromEntries(Object.keys(mistakes).map((name) => [name, call("attempt", name)]));
}

Deno.test("commands of cluster version 3 catch the messages of release 0.1.0-early", () => {
  assertEquals(caughtMessages(), pinned.caught);
});
