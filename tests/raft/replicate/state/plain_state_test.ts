import { assert, assertEquals, assertInstanceOf, assertThrows } from "@std/assert";
import { maxEntries, PlainState } from "../../../../raft/replicate/state/state.ts";
import { StateBrokenError, StateError } from "../../../../raft/replicate/state/copy.ts";

function newBank() {
  return new PlainState({
    accounts: { ann: 5, bob: 0 } as Record<string, number>,
    log: [{ text: "opened", when: new Date(1) }],
    open: new Map([["ann", { since: 1n }]]),
    tags: new Set(["new"]),
    key: Uint8Array.of(1, 2, 3),
  });
}

Deno.test("plain state: a command changes the state in place and returns a copy", () => {
  const bank = newBank();
  const result = bank.run(({ accounts }) => {
    accounts.ann! -= 3;
    accounts.bob! += 3;
    return accounts;
  });
  result.ann = 100;
  assertEquals(bank.read(({ accounts }) => Object.entries(accounts)), [["ann", 2], ["bob", 3]]);
});

Deno.test("plain state: a command that throws changes nothing, and its error is rethrown", () => {
  const bank = newBank();
  const before = bank.encode();
  const error = new Error("no money");
  const thrown = assertThrows(() =>
    bank.run((state) => {
      delete state.accounts.ann;
      state.accounts.ann = 7;
      state.log.unshift({ text: "x", when: new Date(2) });
      state.log.sort((left, right) => left.text < right.text ? -1 : 1);
      state.log[0]!.when.setFullYear(1999);
      state.open.delete("ann");
      state.open.set("ann", { since: 2n });
      state.tags.clear();
      state.key.fill(9);
      throw error;
    })
  );
  assert(thrown === error);
  assertEquals(bank.encode(), before);
});

Deno.test("plain state: a command sees real Dates and Uint8Arrays, and its changes to them are kept", () => {
  const bank = newBank();
  const text = bank.run(({ log, key }) => {
    log[0]!.when.setTime(1000);
    new DataView(key.buffer).setUint16(1, 0x4142);
    return new TextDecoder().decode(key.subarray(1)) +
      new Intl.DateTimeFormat("en", { timeZone: "UTC" }).format(log[0]!.when);
  });
  assertEquals(text, "AB1/1/1970");
  assertEquals(bank.read(({ log }) => log[0]!.when.getTime()), 1000);
  assertEquals(bank.read(({ key }) => [...key]), [1, 0x41, 0x42]);
});

Deno.test("plain state: an object that a command stores keeps its identity until the command finishes", () => {
  const state = new PlainState({
    lists: {} as Record<string, number[]>,
    queue: [{ tries: 0 }],
    running: [] as unknown[],
  });
  state.run(({ lists, queue, running }) => {
    (lists.a ??= []).push(1);
    const list = lists.b = [2];
    list.push(3);
    assertEquals(lists.b.length, 2);
    const job = queue.shift()!;
    running.push(job);
    job.tries++;
  });
  assertEquals(state.read(({ lists }) => [lists.a, lists.b]), [[1], [2, 3]]);
  assertEquals(state.read(({ running }) => JSON.stringify(running)), '[{"tries":1}]');
});

Deno.test("plain state: stored objects are copied when the command ends, so an object stored twice becomes two objects", () => {
  const row = { n: 1 };
  const state = new PlainState({ rows: [] as { n: number }[] });
  state.run(({ rows }) => {
    rows.push(row, row);
    rows.push(rows[0]!);
    rows.sort(() => 0);
  });
  row.n = 9;
  state.run(({ rows }) => rows[0]!.n = 2);
  assertEquals(state.read(({ rows }) => rows.map(({ n }) => n)), [2, 1, 1]);
});

Deno.test("plain state: if a command stores a constant object and modifies it, the constant is restored afterwards", () => {
  const defaults = { theme: "light", tags: ["a"], seen: new Map([["x", new Date(1)]]), bytes: Uint8Array.of(1) };
  const before = structuredClone(defaults);
  const state = new PlainState<{ settings?: typeof defaults }>({});
  const command = (isThrowing: boolean) => {
    state.run((state) => {
      const settings = state.settings = defaults;
      state.settings.theme += "er";
      settings.tags.push("b");
      settings.seen.get("x")!.setTime(2);
      settings.seen.delete("y");
      settings.bytes[0] = 7;
      if (isThrowing) throw new Error("roll back");
    });
  };
  for (let round = 0; round < 2; round++) {
    command(false);
    assertEquals(defaults, before);
    assertEquals(state.read(({ settings }) => [settings?.theme, settings?.tags.join(), settings?.bytes[0]]), [
      "lighter",
      "a,b",
      7,
    ]);
    assertThrows(() => command(true), Error, "roll back");
    assertEquals(defaults, before);
  }
});

Deno.test("plain state: keys of Object.prototype are ordinary keys", () => {
  const bank = new PlainState({ accounts: {} as Record<string, number> });
  const names = ["__proto__", "constructor", "toString", "hasOwnProperty"];
  assertEquals(bank.read(({ accounts }) => names.map((name) => accounts[name] ?? 0)), [0, 0, 0, 0]);
  bank.run(({ accounts }) => names.forEach((name, at) => accounts[name] = at));
  const copy = new PlainState({ accounts: {} as Record<string, number> });
  copy.decode(bank.encode());
  assertEquals(copy.read(({ accounts }) => names.map((name) => accounts[name])), [0, 1, 2, 3]);
  assertEquals(copy.read(({ accounts }) => Object.keys(accounts)), names);
});

Deno.test("plain state: objects keep their identity during a command", () => {
  newBank().run(({ log, open }) => {
    const [first] = log;
    log.push({ text: "next", when: new Date(3) });
    log.reverse();
    assert(log[1] === first && log.includes(first!) && open.get("ann") === open.get("ann"));
    assert(Array.isArray(log) && open instanceof Map && first!.when instanceof Date);
  });
});

Deno.test("plain state: the prototype of a Map or a Set has the built-in members, which libraries inspect", () => {
  newBank().read(({ open, tags }) => {
    assertEquals([open, tags].map((view) => Object.getPrototypeOf(view).constructor), [Map, Set]);
  });
});

Deno.test("plain state: an invalid value is rejected with an error that gives its path, and the command is undone", () => {
  class Money {}
  const cycle: unknown[] = [];
  cycle.push({ cycle });
  const refused: [unknown, string][] = [
    [() => 1, "state.x is a function"],
    [{ a: [1, { "b c": Symbol("s") }] }, 'state.x.a[1]["b c"] is a symbol'],
    [new Map([["k", new Money()]]), "state.x.k is an instance of Money"],
    [[Promise.resolve()], "state.x[0] is a promise"],
    [new Array(2), "state.x[0] is a hole"],
    [new Map([[{}, 1]]), "state.x has an object as a key"],
    [new Set([[]]), "state.x has an object as a key"],
    [{ [Symbol("s")]: 1 }, "state.x is an object with a symbol as a key"],
    [new Float64Array(1), "state.x is an instance of Float64Array"],
    [new class extends Map {}(), "state.x is an instance of "],
    [cycle, "state.x contains itself"],
  ];
  const state = new PlainState<{ when: Date; x?: unknown }>({ when: new Date(1) });
  const before = state.encode();
  for (const [x, message] of refused) {
    assertThrows(() => new PlainState({ x }), StateError, message);
    assertThrows(() => state.run((state) => void (state.x = (state.when.setTime(2), x))), StateError, message);
    assertEquals(state.encode(), before, message);
  }
  assertThrows(() => state.run((state) => (state.when.setTime(2), () => 1)), StateError, "result is a function");
  assertEquals(state.encode(), before);
});

Deno.test("plain state: changes that a snapshot would lose are rejected", () => {
  const refused: [(state: ReturnType<typeof parts>) => unknown, string][] = [
    [({ list }) => list[3] = 1, "Cannot set [3] of state.list"],
    [({ list }) => list.length = 9, "it would leave holes"],
    [({ list }) => delete list[0], "it would leave a hole"],
    [({ list }) => Object.assign(list, { name: 1 }), "Cannot set [name] of state.list"],
    [({ map }) => Object.assign(map, { name: 1 }), "Cannot set the property name of state.map"],
    [(state) => Object.defineProperty(state, "x", { get: () => 1 }), "Cannot define the property x of state"],
    [({ list }) => Object.freeze(list), "Cannot freeze the properties of state.list"],
    [(state) => Object.setPrototypeOf(state, Map.prototype), "Cannot set the prototype of state"],
    [(state) => Object.assign(state, { [Symbol("s")]: 1 }), "Cannot set a symbol"],
    [({ bytes }) => bytes.buffer.transfer(), "Cannot transfer or resize the buffer"],
  ];
  const parts = () => ({ list: [1, 2], map: new Map<string, number>(), bytes: new Uint8Array(2) });
  const state = new PlainState(parts());
  const before = state.encode();
  for (const [command, message] of refused) {
    assertThrows(() => state.run((state) => void command(state)), StateError, message);
    assertEquals(state.encode(), before, message);
  }
});

Deno.test("plain state: an async command is rejected, and its continuation changes nothing", async () => {
  const bank = newBank();
  const before = bank.encode();
  let late: unknown = null;
  const command = async ({ accounts }: { accounts: Record<string, number> }) => {
    accounts.ann = 1;
    await null;
    try {
      accounts.ann = 2;
    } catch (error) {
      late = error;
      throw error;
    }
  };
  assertThrows(() => bank.run(command), StateError, "cannot be async");
  await new Promise((done) => setTimeout(done));
  assertInstanceOf(late, StateError);
  assertEquals(bank.encode(), before);
});

Deno.test("plain state: a proxy that outlives its command throws when it is used, even inside the next command", () => {
  const bank = newBank();
  const { accounts, log, open, keys } = keep(bank);
  const uses = [
    () => accounts.ann,
    () => accounts.ann = 1,
    () => Object.keys(accounts),
    () => "ann" in accounts,
    () => log.length,
    () => log.push(),
    () => open.get("ann"),
    () => open.size,
  ];
  assertThrows(() => keys.next(), StateError, "after its command");
  for (const use of uses) {
    assertThrows(use, StateError, "after its command");
    assertThrows(() => bank.run(() => void use()), StateError, "after its command");
  }
  assertThrows(() => bank.run((state) => void (state.accounts = accounts)), StateError, "after its command");
});

function keep(bank: ReturnType<typeof newBank>) {
  const kept: {
    accounts: Record<string, number>;
    log: unknown[];
    open: Map<string, unknown>;
    keys: Iterator<string>;
  }[] = [];
  bank.run(({ accounts, log, open }) => void kept.push({ accounts, log, open, keys: open.keys() }));
  const [all] = kept;
  assert(all !== undefined);
  return all;
}

Deno.test("plain state: a read cannot write, not even to a Date or a Uint8Array", () => {
  const bank = newBank();
  const before = bank.encode();
  const writes: ((state: Parameters<Parameters<typeof bank.read>[0]>[0]) => unknown)[] = [
    ({ accounts }) => accounts.ann = 1,
    ({ accounts }) => delete accounts.ann,
    ({ log }) => log.pop(),
    ({ log }) => log.sort(),
    ({ log }) => log.reverse(),
    ({ open }) => open.delete("ann"),
    ({ open }) => open.clear(),
    ({ tags }) => tags.add("x"),
    ({ log }) => log[0]!.when.setTime(7),
    ({ key }) => key[0] = 7,
  ];
  for (const write of writes) {
    assertThrows(() => bank.read((state) => void write(state)), StateError, "use a command");
    assertEquals(bank.encode(), before);
  }
});

Deno.test("plain state: a stack overflow throws a StateBrokenError, even when the command wraps the error", () => {
  const bank = newBank();
  const before = bank.encode();
  const descend = (accounts: Record<string, number>): number => 1 + (accounts.ann! += 1) + descend(accounts);
  assertThrows(() => bank.run(({ accounts }) => descend(accounts)), StateBrokenError, "overflowed the stack");
  const wrap = ({ accounts }: { accounts: Record<string, number> }) => {
    try {
      descend(accounts);
    } catch (cause) {
      throw new Error("too deep", { cause });
    }
  };
  assertThrows(() => bank.run(wrap), StateBrokenError, "overflowed the stack");
  assertThrows(() => bank.run(() => "x".repeat(-1)), RangeError);
  assertEquals(bank.encode(), before);
});

Deno.test("plain state: a command that exceeds the entry limit is rolled back, and removals free capacity", () => {
  const state = new PlainState({ list: Array.from({ length: maxEntries - 1 }, (_, at) => at) });
  assertEquals(state.entries, maxEntries);
  assertThrows(() => state.run(({ list }) => list.push(0)), StateError, "in a ReplicatedMap");
  assertEquals(state.entries, maxEntries);
  state.run(({ list }) => {
    list.push(0);
    list.shift();
  });
  assertEquals(state.entries, maxEntries);
  assertThrows(() => new PlainState(Array(maxEntries + 1).fill(0)), StateError, "in a ReplicatedMap");
});

Deno.test("plain state: changes to an object that is detached from the state do not affect the entry count", () => {
  const state = new PlainState<{ queue: { tries: number[] }[]; running: Record<string, unknown> }>({
    queue: [{ tries: [1] }],
    running: {},
  });
  state.run(({ queue, running }) => {
    const job = queue.shift()!;
    job.tries.push(2, 3);
    job.tries = [...job.tries, 4];
    running.job = job;
    job.tries.push(5);
  });
  assertEquals(state.entries, 2 + 1 + 1 + 5);
});

Deno.test("plain state: nesting is limited, even when built up gradually, and the deepest state can be decoded", () => {
  type Node = { next?: Node; date?: Date };
  const state = new PlainState<Node>({});
  const deepen = () =>
    state.run((node) => {
      while (node.next) node = node.next;
      node.next = { date: new Date(NaN) };
    });
  let long: Node = {};
  for (let length = 0; length < 100_000; length++) long = { next: long };
  assertThrows(() => state.run((node) => void (node.next = long)), StateError, "nested more than 100 deep");
  for (let depth = 2; depth < 100; depth++) deepen();
  assertThrows(deepen, StateError, "nested more than 100 deep");
  const copy = new PlainState<Node>({});
  copy.decode(state.encode());
  assertEquals(copy.encode(), state.encode());
  assertEquals(copy.entries, 2 * 98);
});

Deno.test("plain state: the encoding depends on the order of keys, but not on the history of changes", () => {
  const left = new PlainState<Record<string, number>>({ a: 1, b: 2 });
  const right = new PlainState<Record<string, number>>({ b: 2 });
  right.run((state) => {
    state.c = 1;
    delete state.c;
    assertEquals(Reflect.ownKeys(state), ["b"]);
    state.a = 1;
  });
  assert(String(left.encode()) !== String(right.encode()));
  left.run((state) => {
    delete state.a;
    state.a = 1;
  });
  assertEquals(left.encode(), right.encode());
});

Deno.test("plain state: a property that is set to undefined is deleted", () => {
  const state = new PlainState<{ a?: number | undefined; b?: unknown }>({ a: 1 });
  assertEquals(state.run((state) => [state.a = undefined, "a" in state]), [undefined, false]);
  state.run((state) => state.b = { c: undefined, d: [undefined] });
  assertEquals(state.entries, 3);
});

Deno.test("plain state: a getter of an object in the state runs after the command, and cannot write", () => {
  const state = new PlainState<{ x?: { n: number }; writes: number }>({ writes: 0 });
  state.run((state) =>
    state.x = {
      get n() {
        return state.writes;
      },
    }
  );
  assertEquals(state.read(({ x }) => x?.n), 0);
  const write = () =>
    state.run((state) =>
      void (state.x = {
        get n() {
          return state.writes++;
        },
      })
    );
  assertThrows(write, StateError, "Cannot change the state in a getter");
});

Deno.test("plain state: a command inside a command is rejected", () => {
  const bank = newBank();
  assertThrows(() => bank.run(() => bank.run(() => 1)), StateError, "inside another");
  assertThrows(() => bank.run(() => bank.read(() => 1)), StateError, "inside another");
  assertEquals(bank.run(() => 1), 1);
});

Deno.test("plain state: the Map, Set and array methods that the random tests do not cover work correctly", () => {
  const state = new PlainState({
    map: new Map([["a", 1]]),
    set: new Set([1, 2]),
    list: [{ n: 1 }, { n: 2 }, { n: 3 }],
  });
  state.run(({ map, set, list }) => {
    map.set("b", 2).set("c", 3).forEach((value, key, self) => self.set(key, value * 2));
    assertEquals([...map], [["a", 2], ["b", 4], ["c", 6]]);
    assertEquals(new Map(map).size, 3);
    set.forEach((member, _, self) => self.delete(member - 1));
    assertEquals(
      [new Set([2, 3]).isSupersetOf(set), set.isSubsetOf(new Set([2])), [...set.entries()]],
      [true, true, [[
        2,
        2,
      ]]],
    );
    const twice = { n: 4 };
    list.push(twice, twice);
    assertEquals(list.sort((left, right) => right.n - left.n).map(({ n }) => n), [4, 4, 3, 2, 1]);
    list.reverse().length = 3;
    list.copyWithin(0, 1);
    list[0]!.n = 9;
    assertEquals(JSON.stringify(list), '[{"n":9},{"n":3},{"n":3}]');
    assertEquals(list.concat([{ n: 0 }]).length, 4);
    assertThrows(() => list.sort(() => list.push({ n: 0 })), StateError, "the comparison changed the array");
  });
});
