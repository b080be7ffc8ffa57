/** A comparison of constructors is right or fails, while a key called "constructor" keeps working. */
import { assertEquals, assertRejects } from "@std/assert";
import { inspect, isDeepStrictEqual } from "node:util";
import { runInThisContext } from "node:vm";
import { MemoryPlatform, replicate, ReplicatedMap, StateError } from "../../../../mod.ts";

const user = { name: "Ada" };
const state = () => ({
  user: { ...user },
  users: new ReplicatedMap([[1, { ...user }]]),
  scores: {} as Record<string, number>,
  players: ["ann", "constructor"],
  changes: 0,
});
type State = ReturnType<typeof state>;

/** It begins as fast-deep-equal and dequal do. */
function isEqual(one: object, other: object): boolean {
  return one.constructor === other.constructor && JSON.stringify(one) === JSON.stringify(other);
}

function scoreOf({ scores }: State, name: string): number {
  return scores[name] ?? 0;
}

const comparing = {
  left: (state: State, given: object) => isEqual(state.user, given),
  right: (state: State, given: object) => isEqual(given, state.user),
  inMap: (state: State) => isEqual(state.users.get(1)!, user),
  inCallback: (state: State) => [user].every((given) => isEqual(state.user, given)),
  writes: (state: State) => isEqual(state.user, user) || ++state.changes,
  throws(state: State): void {
    if (!isEqual(state.user, user)) throw new Error("conflict");
  },
};

const advised = {
  strict: (state: State) => isDeepStrictEqual(state.user, user),
  cloned: (state: State) => isEqual(structuredClone(state.user), user),
  checked: (state: State) => state.players.every((name) => !Object.hasOwn(state.scores, name) || scoreOf(state, name)),
  printed: ({ user, users }: State) =>
    [inspect, "Deno" in globalThis ? Deno.inspect : inspect].every((show) =>
      /Ada.*Ada/.test(show([user, users.get(1)]))
    ),
};

const lookingUp = {
  direct: ({ scores }: State, name: string) => scores[name.toLowerCase()] ?? 0,
  listed: ({ scores, players }: State) => players.map((name) => scores[name] ?? 0),
  helped: (state: State, name: string) => scoreOf(state, name),
  assigned: (state: State, name: string) => state.scores[name.trim()] = scoreOf(state, name.trim()) + 1,
};

function nodeOptions() {
  return { listen: "127.0.0.1:0", dataDir: "data", platform: new MemoryPlatform(), onEvent() {} };
}

function start() {
  return replicate({ ...nodeOptions(), state, commands: { ...comparing, ...advised, ...lookingUp } });
}

Deno.test("inherited: a function that compares constructors fails its call, and the advice works", async () => {
  await using app = await start();
  for (const [name, compare] of Object.entries(comparing)) {
    await assertRejects(() => app.call[name](user), StateError, "isDeepStrictEqual", name);
    if (name !== "writes") {
      await assertRejects(() => app.read((state) => compare(state, user)), StateError, "Map", name);
    }
  }
  assertEquals(await app.read(({ changes }) => changes), 0);
  for (const name of Object.keys(advised)) assertEquals(await app.call[name](), true, name);
});

Deno.test("inherited: a user called 'constructor' has no score until one is stored", async () => {
  await using app = await start();
  assertEquals(await app.call.direct("Constructor"), 0);
  assertEquals([await app.call.listed(), await app.read(lookingUp.listed)], [[0, 0], [0, 0]]);
  assertEquals(await app.call.helped("constructor"), 0);
  assertEquals(await app.call.assigned(" constructor"), 1);
  assertEquals(await app.call.listed(), [0, 1]);
});

/** Stands in for Ramda's `propOr` and for `dequal`. The script's name puts their frames into a package. */
const library = runInThisContext(
  `({
    propOr: (fallback, key, object) => object[key] ?? fallback,
    isSameKind: (one, other) => one.constructor === other.constructor,
  })`,
  { filename: "/app/node_modules/library/index.js" },
);

function countWords(counts: Record<string, number>, text: string): object {
  for (const word of text.split(" ")) counts[word] = library.propOr(0, word, counts) + 1;
  return counts;
}

Deno.test("inherited: a package sees the inherited constructor, unless the run uses the name as a key", async () => {
  const commands = {
    compare: (state: State) => library.isSameKind(state.user, user),
    scores: (state: State, text: string) => text.split(" ").map((word) => library.propOr(0, word, state.scores)),
    total: (state: State, text: string) => 1 + library.propOr(0, text.trim(), state.scores),
    inObject: (state: State, text: string) => countWords(state.scores, text),
    inMap: (state: State, text: string) => state.users.update(1, (value) => void countWords(value as never, text)),
  };
  await using app = await replicate({ ...nodeOptions(), state, commands });
  const text = "the constructor calls valueOf";
  const counts = { the: 1, constructor: 1, calls: 1, valueOf: 1 };
  assertEquals(await app.call.compare(), true);
  assertEquals(await app.call.scores(text), [0, 0, 0, 0]);
  assertEquals(await app.call.total(" valueOf"), 1);
  assertEquals(Object.entries(await app.call.inObject(text)), Object.entries(counts));
  assertEquals(Object.entries(await app.call.inMap(text)), Object.entries({ ...user, ...counts }));
});
