// deno-lint-ignore-file no-prototype-builtins
/**
 * Tests that the replicated state behaves like ordinary JavaScript objects. Where it cannot, either the command is
 * rejected, or a warning names the path of the affected value.
 */
import { assert, assertEquals, assertRejects, assertStringIncludes, assertThrows } from "@std/assert";
import { Buffer } from "node:buffer";
import { isDeepStrictEqual } from "node:util";
import { MemoryPlatform } from "../../../../raft/server/platform.ts";
import { CommandError } from "../../../../raft/replicate/program/calls.ts";
import { replicate } from "../../../../raft/replicate/replicate.ts";
import type { ReplicatedContext } from "../../../../raft/replicate/program/program.ts";
import { ReplicatedMap } from "../../../../raft/replicate/state/replicated_map.ts";
import { StateError } from "../../../../raft/replicate/state/copy.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";
import { slow } from "../../../support/slow.ts";

type Plain = ReturnType<typeof initial> & Record<string, unknown>;
type Step<State = Plain, Argument = undefined> = (
  state: State,
  argument: Argument,
  context: ReplicatedContext,
) => unknown;

/** Starts a node with a command `run`, which calls whatever function the test supplies. */
async function start<State extends object>(state: () => State) {
  const listen = "127.0.0.1:0"; // On a fixed port, a new node first waits for other members.
  const warnings: string[] = [];
  let next: Step<State, never> = () => {};
  const app = await replicate({
    ...{ id: "n1", listen, peers: { n1: listen }, dataDir: "data", platform: new MemoryPlatform() },
    onEvent: ({ event, message }) => void (/valueAltered|stateNearlyFull/.test(event) && warnings.push(message)),
    state: state as () => object,
    commands: {
      run: (state, argument: unknown, context) => next(state as State, argument as never, context) as object,
      isPlain: (state, name: string) => [Reflect.get(state, "user").constructor === Object, Reflect.get(state, name)],
    },
  });
  const run = <Argument = undefined>(step: Step<State, Argument>, argument?: Argument): Promise<unknown> => {
    next = step;
    return app.call.run(argument);
  };
  const read = (selector: (state: State) => unknown): Promise<unknown> => app.read(selector as () => unknown);
  return { app, run, read, warnings, [Symbol.asyncDispose]: () => app[Symbol.asyncDispose]() };
}

const initial = () => ({
  user: { name: "ann", tags: ["a"] },
  list: [1, 2, 3],
  other: [] as number[],
  mine: new Set([1]),
  theirs: new Set([2]),
  map: new Map([[1, { n: 1 }], [2, { n: 2 }]]),
  date: new Date(0),
  bytes: new Uint8Array(4),
});

Deno.test("state: common JavaScript idioms have the same results and effects as on ordinary objects", async () => {
  const argument = { patch: { name: undefined }, same: new Set([1]), parsed: JSON.parse('{"__proto__":{"x":1}}') };
  const steps: Step<Plain, typeof argument>[] = [
    (s, a) => [s.user.hasOwnProperty("name"), s.user.hasOwnProperty("x"), a.hasOwnProperty("patch")],
    (s, a) => [s instanceof Object, a.patch instanceof Object, `${s.user}`],
    (s) => [isDeepStrictEqual(s.user, initial().user), isDeepStrictEqual(initial().user, s.user)],
    (s, a) => [isDeepStrictEqual(s.mine, s.theirs), isDeepStrictEqual(s.mine, a.same), isDeepStrictEqual(s, initial())],
    (s) => [s.map instanceof Map, s.mine.constructor === Set, new Map(s.map), new Set([5]).union(s.mine), [...s.mine]],
    (s) => [structuredClone(s.map), structuredClone({ set: s.mine }), Deno.inspect(s.mine), Object.keys(s.map)],
    (_, a) => [Object.keys(a.parsed), a.parsed.x],
    (s) => {
      const keys = s.map.keys();
      const [first] = keys;
      return [first, ...keys];
    },
    (s) => [s.list.push.call(s.other, 1), [...s.list], [...s.other]],
    (s, a) => Object.assign(s.user, a.patch as object).name,
  ];
  const plain = initial();
  await using node = await start<Plain>(initial);
  for (const step of steps) {
    assertEquals(await node.run(step, argument), step(plain, argument, null as never), String(step));
  }
  assertEquals(await node.app.call.isPlain("ann"), [true, undefined]);
  assertEquals((await node.app.call.isPlain("constructor"))[1], undefined);
  assertEquals(await node.read((s) => isDeepStrictEqual({ n: 1 }, s.map.get(1))), true);
  assertEquals(node.warnings, []);
});

Deno.test("state: a computed or stored key such as 'constructor' does not find a member of Object.prototype", async () => {
  await using node = await start(() => ({ accounts: {} as Record<string, { cents: number }>, payee: "constructor" }));
  const pay = (account: { cents: number } | undefined): boolean => account !== undefined && ++account.cents !== 0;
  // In a function of its own, the read looks like a comparison of constructors.
  const payTo = ({ accounts }, name: string): boolean => pay(accounts[name]);
  const refused = (call: Promise<unknown>) => assertRejects(() => call, StateError, 'Cannot read "constructor"');
  await refused(node.run((s, name) => payTo(s, name.toLowerCase()), "Constructor"));
  assertEquals(await node.run((s, name) => pay(s.accounts[name.trim()]), " toString"), false);
  await refused(node.run((s) => payTo(s, s.payee)));
  assertEquals(await node.read((s) => pay(s.accounts[s.payee])), false);
  assertEquals(await node.run((s) => Object.hasOwn(s.accounts, s.payee) && payTo(s, s.payee)), false);
  const name: string = "toString";
  assertEquals(await node.read((s) => s.accounts[name] === undefined && s.payee.toString()), "constructor");
});

Deno.test("state: the values of a ReplicatedMap inherit from Object.prototype in the same way as the rest of the state", async () => {
  const poll = () => ({ votes: {} as Record<string, number>, rounds: [{} as Record<string, number>] });
  await using node = await start(() => ({ polls: new ReplicatedMap([[1, poll()]]) }));
  const { run, read } = node;
  assertEquals(await run((s) => [isDeepStrictEqual(poll(), s.polls.get(1)), structuredClone(s.polls.get(1))]), [
    true,
    poll(),
  ]);
  assertEquals(await run((s) => [s.polls.get(1) instanceof Object, s.polls.get(1)?.hasOwnProperty("votes")]), [
    true,
    true,
  ]);
  for (const name of ["constructor", "valueOf", "__proto__"]) {
    const isAbsent = ({ votes, rounds }: ReturnType<typeof poll>): boolean =>
      votes[name] === undefined && !(name in votes) && rounds[0]?.[name] === undefined;
    assertEquals(await run((s) => isAbsent(s.polls.get(1)!), name), true);
    assertEquals(await read((s) => s.polls.get(1)!.rounds.map((round) => round[name] === undefined)), [true]);
    await run((s) => void s.polls.update(1, ({ votes }) => void (votes[name] = (votes[name] ?? 0) + 1)));
    assertEquals(await read((s) => s.polls.get(1)?.votes[name]), 1);
  }
});

Deno.test("state: a name such as 'toString' is an ordinary key when a command uses it as data", async () => {
  await using node = await start(() => ({
    counts: {} as Record<string, number>,
    lists: {} as Record<string, number[]>,
    users: {} as Record<string, { isAdmin: boolean }>,
  }));
  const { app, run, read } = node;
  const names = ["constructor", "toString", "hasOwnProperty", "__proto__"];
  for (const name of names) {
    assertEquals(await run((s, name) => [s.users[name] === undefined, name in s.users], name), [true, false]);
    assertEquals(await run((s, name) => s.users.hasOwnProperty(name), name), false);
    assertEquals(await read((s) => [s.users[name] === undefined]), [true]);
    await assertRejects(() => run((s, name) => s.users[name]!.isAdmin = true, name), CommandError, "undefined");
  }
  const text = names.join(" ");
  await run((s) => text.split(" ").forEach((word) => s.counts[word] = (s.counts[word] ?? 0) + 1));
  await run((s) => text.split(" ").forEach((word) => (s.lists[word] ??= []).push(1)));
  assertEquals(
    await read((s) => names.map((name) => [s.counts[name], s.lists[name]])),
    names.map(() => [1, [1]]),
  );
  const has = (object: object) => object.hasOwnProperty("ann");
  assertEquals(await read((s) => [has(s.users)]), [false]);
  await assertRejects(() => run((s) => has(s.users) || s.users.ann!.isAdmin), CommandError, "reading 'isAdmin'");
  // If Balsa guesses wrongly whether a name is a key or an inherited method, it undoes the command and runs it again.
  // The command's timer must still be scheduled only once.
  await run((s, _, context) => {
    context.after(3_600_000, "run");
    const name: string = "valueOf";
    s.counts[name] = (s.counts[name] ?? 0) + 1;
  });
  assertEquals(app.status().figures.timers, 1);
});

Deno.test("state: a change or value that cannot be stored is rejected with its path, and nothing changes", async () => {
  class Timer {
    getTime(): number {
      return 5;
    }
  }
  const cases: (readonly [Step, string])[] = [
    [(s) => Reflect.set(s.list, "01", 7), "Cannot set [01] of state.list"],
    [(s) => s.list.length -= 4, "Cannot set the length to -1 of state.list"],
    [(s) => s.list.length = 1.5, "Cannot set the length to 1.5 of state.list"],
    [(s) => delete s.list[0] && s.list.reverse(), "Cannot reorder the items of state.list"],
    [(s) => void (s.timer = new Timer()), "state.timer is an instance of Timer"],
    [(s) => s.map.values(), "result is an iterator"],
  ];
  await using node = await start<Plain>(initial);
  for (const [step, message] of cases) await assertRejects(() => node.run(step), StateError, message);
  assertEquals(await node.run((s) => s), initial());
});

Deno.test("state: a value that a copy would alter is refused with its paths, and nothing changes", async () => {
  const cases: (readonly [Step, string])[] = [
    [(s) => void (s.a = s.user), "state.user and state.a are one object"],
    [(s) => void s.map.set(3, s.b = { n: 3 }), "state.b and state.map[3] are one object"],
    [(s) => void (s.c = { inner: s.mine }), "state.mine and state.c.inner are one object"],
    [(s) => void (s.d = s.bytes), "state.bytes and state.d are one object"],
    [(s) => void (s.e = s.bytes.subarray(1)), "state.bytes and state.e are views of the same bytes"],
    [(s) => void (s.f = Buffer.from("hi")), "state.f is a Buffer"],
    [(s) => void (s.g = /a/.exec("a")), "state.g is an array with named properties"],
    [(s) => void (s.h = Object.assign(new Map(), { tea: 3 })), "state.h is a map or set with properties"],
    [() => void new ReplicatedMap([[1, Buffer.from("hi")]]), "value is a Buffer"],
    [(_, __, context) => void context.after(1, "run", Buffer.from("hi")), "argument is a Buffer"],
    [() => ({ id: Buffer.from("hi") }), "result.id is a Buffer"],
  ];
  await using node = await start<Plain>(initial);
  for (const [step, message] of cases) await assertRejects(() => node.run(step), StateError, message);
  await assertRejects(() => node.run(() => {}, Buffer.from("hi")), StateError, "argument is a Buffer");
  await assertRejects(() => node.read(() => /a/.exec("a")), StateError, "result is an array with named properties");
  const call = node.app.call.run as (...values: unknown[]) => Promise<unknown>;
  await assertRejects(() => call("ann", "bob"), Error, "options");
  assertEquals(await node.read((s) => s), initial());
  const own = { count: 0 };
  const shared = () => ({ players: [own], current: own });
  await assertRejects(() => start(shared), StateError, "state.players[0] and state.current are one object");
});

Deno.test("state: moving or copying an object is no sharing", async () => {
  const frozen = Object.freeze({ n: 1 });
  const steps: Step[] = [
    (s) => s.user = s.user ?? {},
    (s) => s.user = { ...s.user, name: "bob" },
    (s) => s.a = structuredClone(s.user),
    (s) => s.map.set(1, s.map.get(1)!),
    (s) => [s.b = s.map.get(2), s.map.delete(2)],
    (s) => [s.b = { inner: s.b }, s.b = [s.b], s.b ??= {}],
    (s) => [s.c = s.bytes, s.bytes = new Uint8Array(1), s.d = new Uint8Array(Buffer.from("hi"))],
    (s) => s.e = [frozen, frozen],
    (s) => s.f = [{ n: 2 }, { n: 1 }, { n: 3 }],
    (s) => (s.f as object[]).push((s.f as object[]).shift()!),
    (s) => [(s.f as object[]).unshift({ n: 4 }), (s.f as object[]).reverse(), s.f = (s.f as object[]).slice(1)],
  ];
  const plain = initial();
  await using node = await start<Plain>(initial);
  for (const step of steps) {
    await node.run(step);
    step(plain, undefined, null as never);
    assertEquals(await node.read((s) => s), plain, String(step));
  }
});

Deno.test("state: an entry of a ReplicatedMap is refused as a property", async () => {
  await using node = await start(() => ({ big: new ReplicatedMap<number | string, number>([[7, 1], ["then", 2]]) }));
  const uses = { get: Reflect.get, has: Reflect.has, delete: Reflect.deleteProperty };
  for (const [method, use] of Object.entries(uses)) {
    await assertRejects(() => node.run((s) => use(s.big, 7)), StateError, `write ${method}(7)`);
    await assertRejects(() => node.read((s) => use(s.big, "then")), StateError, `write ${method}("then")`);
    assertEquals(await node.run((s) => use(s.big, 8)), use({}, 8));
  }
  assertEquals([...await node.read((s) => s.big) as Iterable<unknown>], [[7, 1], ["then", 2]]);
});

Deno.test("state: if storing a value alters it without a loss, one warning names its path", async () => {
  const own = { count: 0 };
  const cases: (readonly [Step, string])[] = [
    [
      (s) => void [Object.assign(s.user, { name: undefined }), s.user.name = "bob"],
      "state.user.name was set to undefined",
    ],
    [(s) => void [own.count, s.h = own, (s.h as typeof own).count++], "changed state.h.count"],
  ];
  await using node = await start<Plain>(initial);
  const { run, warnings } = node;
  await run((s) => {
    (s.fresh = { count: 0 }).count++;
    s.user = { ...s.user };
    [s.mine, s.theirs] = [s.theirs, s.mine];
  });
  assertEquals(warnings, []);
  for (const [step, message] of cases) {
    for (let time = 0; time < 3; time++) await run(step);
    assertEquals(warnings.length, 1, `${message}: ${warnings}`);
    assertStringIncludes(warnings.pop() ?? "", message);
  }
  assertEquals(own, { count: 0 });
});

Deno.test("state: changes to a Set, a Date or bytes in a ReplicatedMap are stored, unless the command throws", async () => {
  const value = (n: number) => ({ set: new Set([0, n]), date: new Date(n), bytes: Uint8Array.of(n) });
  type Value = ReturnType<typeof value>;
  await using node = await start(() => ({
    big: new ReplicatedMap<number, Value>([[1, value(0)], [2, value(0)]]),
    fresh: new ReplicatedMap<number, Value>(),
  }));
  const change = (one: Value | undefined): unknown => void [one?.set.add(7), one?.date.setTime(7), one?.bytes.fill(7)];
  const stored = () => node.read((s) => [...s.big.values()]);
  await assertRejects(() => node.run((s) => change(s.big.get(1)) ?? s.big.get(3)!.set), CommandError);
  assertEquals(await stored(), [value(0), value(0)]);
  assertEquals(await node.run((s) => change(s.big.get(1)) ?? s.big.get(1)), value(7));
  assertEquals(await stored(), [value(7), value(0)]);
  await node.run((s) => {
    for (const one of s.big.values()) change(one);
    s.big.set(1, value(3));
    s.fresh = new ReplicatedMap<number, Value>([[1, value(0)]]);
    change(s.fresh.get(1));
  });
  assertEquals([await stored(), await node.read((s) => s.fresh.get(1))], [[value(3), value(7)], value(7)]);
  await node.run((s) => {
    change(s.big.get(1));
    s.big.delete(1);
  });
  assertEquals(await stored(), [value(7)], "a changed entry that was deleted is not written back");
});

Deno.test("state: a change after the command has ended throws with its path, and copies stay readable", async () => {
  await using node = await start(() => ({ ...initial(), big: new ReplicatedMap([["a", { tags: new Set() }]]) }));
  let kept!: Pick<Plain, "user" | "date"> & { big: ReplicatedMap<string, unknown>; tags: Set<unknown> };
  await node.run(({ user, date, big }) => void (kept = { user, date, big, tags: big.get("a")!.tags }));
  assertThrows(() => kept.user.name = "bob", StateError, "Cannot change state.user after its command");
  assertThrows(() => kept.date.setTime(1), StateError, "Cannot change state.date after its command");
  assertThrows(() => kept.big.delete("a"), StateError, "Cannot change state.big after its command");
  assertThrows(() => kept.tags.add(1), StateError, "Cannot change state.big.a.tags after its command");
  assertEquals(await node.run((_, copies) => copies, [kept.date, kept.tags, kept.big.size]), [
    new Date(0),
    new Set(),
    1,
  ]);
});

Deno.test("state: commands of old log entries keep the behaviour of their release", () => {
  const state = new PlainState({
    list: [1, 2, 3],
    big: new ReplicatedMap([1, 2].map((key) => [key, { set: new Set() }])),
  });
  const seen = state.run((s) => {
    s.list.length = -1;
    s.big.get(1)!.set.add(1);
    return [s instanceof Object, s.constructor, s.big.get(1) instanceof Object, JSON.stringify(s.big)];
  });
  assertEquals<unknown>(seen, [false, undefined, false, "{}"]);
  assertEquals(state.run((s) => [s.list.length, s.big.get(1)!.set.size, [...s.big.keys({ limit: 1 })]]), [2, 0, [
    1,
    2,
  ]]);
});

slow.test("state: the status reports the number of entries, and growth to 80 % of the limit causes one warning", async () => {
  await using node = await start(() => ({ name: "a", list: [] as number[] }));
  const resize = (entries: number) => node.run((s) => void (s.list = Array(entries - 2).fill(0)));
  await resize(7999);
  assertEquals([node.app.status().figures.entries, node.warnings], [7999, []]);
  for (const entries of [8000, 7999, 8001]) await resize(entries);
  assertEquals(node.warnings.length, 1);
  assert(node.warnings[0]?.includes('8000 of at most 10000 entries, 7998 of them in the field "list"'));
  for (const entries of [100, 9000]) await resize(entries);
  assertEquals(node.warnings.length, 2);
});
