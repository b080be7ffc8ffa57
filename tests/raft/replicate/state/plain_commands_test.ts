/**
 * Commands are ordinary functions. An unsupported value is rejected with an error that gives its path and suggests a
 * fix.
 */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { inspect } from "node:util";
import vm from "node:vm";
import { MemoryPlatform } from "../../../../raft/server/platform.ts";
import { assignedVariable } from "../../../../raft/replicate/state/assigned_variable.ts";
import { CallError } from "../../../../raft/rsm/service/client/contracts/call_error.ts";
import { CommandError } from "../../../../raft/replicate/program/calls.ts";
import { replicate } from "../../../../raft/replicate/replicate.ts";
import { ReplicatedMap } from "../../../../raft/replicate/state/replicated_map.ts";
import { StateError } from "../../../../raft/replicate/state/copy.ts";
import { StorageError } from "../../../../raft/common/ports/file_system.ts";

const address = "127.0.0.1:0"; // On a fixed port, a new node first waits for other members.

const node = () => ({
  id: "n1",
  listen: address,
  peers: { n1: address },
  dataDir: "data",
  platform: new MemoryPlatform(),
});

Deno.test("replicate: a command can use the clock, randomness, its program's variables, and other commands", async () => {
  let calls = 0;
  await using app = await replicate({
    ...node(),
    state: () => ({ ids: [] as string[], atMs: 0, sum: 0 }),
    commands: {
      add(state, by: number) {
        calls++;
        state.sum += by;
        return state.sum;
      },
      draw(state, by: number): number {
        state.atMs = Date.now();
        state.ids.push(crypto.randomUUID(), String(Math.random()), new Date().toISOString());
        this.add(state, by);
        return this.add(state, by);
      },
    },
  });
  const beforeMs = Date.now();
  assertEquals(await app.call.draw(2), 4);
  assertEquals(calls, 2);
  assertEquals(await app.read(({ ids, atMs }) => [ids.length, atMs >= beforeMs]), [3, true]);
});

Deno.test("replicate: changes to an object are kept after a command has stored it elsewhere", async () => {
  await using app = await replicate({
    ...node(),
    state: () => ({
      due: new Date(1),
      last: new Date(0),
      bytes: new Uint8Array(2),
      copy: new Uint8Array(2),
      orders: new ReplicatedMap<number, string>(),
      archive: new ReplicatedMap<number, string>(),
    }),
    commands: {
      move(state) {
        [state.last, state.copy, state.archive] = [state.due, state.bytes, state.orders];
        state.due.setTime(5000);
        state.bytes[0] = 7;
        state.orders.set(1, "tea");
        [state.due, state.bytes, state.orders] = [new Date(2), new Uint8Array(2), new ReplicatedMap()];
      },
    },
  });
  await app.call.move();
  assertEquals(
    await app.read((
      { due, last, bytes, copy, orders, archive },
    ) => [due.getTime(), last.getTime(), bytes[0], copy[0], [...orders.values()], [...archive.values()]]),
    [2, 5000, 0, 7, [], ["tea"]],
  );
});

Deno.test("replicate: structuredClone and console.log see what the command sees", async () => {
  await using app = await replicate({
    ...node(),
    state: () => ({ list: [{ n: 1 }], gone: { a: 1, b: 2 } as Record<string, number> }),
    commands: {
      show(state) {
        state.list.push({ n: 2 });
        delete state.gone.a;
        const clone = structuredClone(state.list);
        clone.push({ n: 3 });
        return [inspect(state, { breakLength: Infinity }), state.list.length, clone.length];
      },
    },
  });
  assertEquals(await app.call.show(), ["{ list: [ { n: 1 }, { n: 2 } ], gone: { b: 2 } }", 2, 3]);
  assertEquals(await app.read(({ list }) => structuredClone(list)), [{ n: 1 }, { n: 2 }]);
  assertEquals(await app.read((state) => inspect(state.gone)), "{ b: 2 }");
});

Deno.test("replicate: plain objects from another realm are accepted", async () => {
  await using app = await replicate({
    ...node(),
    state: () => ({ things: [] as unknown[] }),
    commands: {
      add: (state, thing: unknown) =>
        state.things.push(thing, vm.runInNewContext("({ here: [new Map([[1, { a: 1 }]])] })")),
    },
  });
  const text = "({ a: [1], m: new Map([['k', {}]]), s: new Set([2]), d: new Date(5), b: new Uint8Array([9]) })";
  assertEquals(await app.call.add(vm.runInNewContext(text)), 2);
  assertEquals(await app.read(({ things }) => things), [
    { a: [1], m: new Map([["k", {}]]), s: new Set([2]), d: new Date(5), b: new Uint8Array([9]) },
    { here: [new Map([[1, { a: 1 }]])] },
  ]);
});

Deno.test("replicate: getters, class instances, freezing and oversized changes are rejected with a suggested fix", async () => {
  const getter = await assertRejects(() =>
    replicate({
      ...node(),
      state: () => ({
        items: [],
        get count() {
          return this.items.length;
        },
      }),
      commands: {},
    }), StateError);
  assertStringIncludes(getter.message, "state.count is a getter");
  class User {}
  await using app = await replicate({
    ...node(),
    state: () => ({ user: null as unknown, list: [{ n: 1 }], text: "" }),
    commands: {
      put(state, kind: string) {
        if (kind === "getter") {
          state.user = {
            get name() {
              return "ann";
            },
          };
        }
        if (kind === "class") state.user = new User();
        if (kind === "frozen") Object.freeze(state.list[0]);
        if (kind === "large") state.text = "a".repeat(1_100_000);
      },
    },
  });
  const messages = {
    getter: "state.user.name is a getter",
    class: "state.user is an instance of User",
    frozen: "state.list[0]: commands must be able to change the state. With immer, call setAutoFreeze(false)",
    large: "divide the work between several calls",
  };
  for (const [kind, message] of Object.entries(messages)) {
    assertStringIncludes((await assertRejects(() => app.call.put(kind), StateError)).message, message);
  }
  assertEquals(await app.read(({ user, text }) => [user, text]), [null, ""]);
});

Deno.test("replicate: a command's error keeps its code, and each call accepts its own timeout and signal", async () => {
  await using app = await replicate({
    ...node(),
    state: () => ({}),
    commands: {
      pay() {
        throw Object.assign(new Error("not enough money"), { code: "NO_MONEY" });
      },
    },
  });
  const error = await assertRejects(() => app.call.pay(), CommandError, "not enough money");
  assertEquals(error.code, "NO_MONEY");
  const { reason } = await assertRejects(() => app.call.pay(undefined, { signal: AbortSignal.abort() }), CallError);
  assertEquals(reason, "aborted");
  await assertRejects(() => app.call.pay(undefined, { timeoutMs: -1 }), Error, "timeoutMs is -1");
});

Deno.test("replicate: starting a node twice in one process fails with an error that names this process and suggests a fix", async () => {
  const dataDir = await Deno.makeTempDir();
  const listen = "127.0.0.1:0";
  const options = { id: "n1", listen, peers: { n1: listen }, dataDir, state: () => ({}), commands: {} };
  {
    await using _first = await replicate(options);
    const error = await assertRejects(() => replicate(options), StorageError);
    assertStringIncludes(error.message, "which is this process");
    assertStringIncludes(error.message, "await globalThis.app?.close()");
  }
  await (await replicate(options))[Symbol.asyncDispose]();
  await Deno.remove(dataDir, { recursive: true });
});

Deno.test("replicate: a command that assigns to a destructured variable instead of to the state is detected", () => {
  interface State {
    readonly visits: number;
    readonly name: string;
    list: number[];
    readonly $a: number;
  }
  const wrong: Record<string, (...values: never[]) => unknown> = {
    visits: ({ visits }: State, by: number) => visits += by,
    name({ list, name }: State) {
      name = "b";
      return list.concat(name.length);
    },
    $a: ({ $a }: State) => ++$a,
    list({ list }: State, minimum: number) {
      list = list.filter((one) => one >= minimum);
      return list.length;
    },
  };
  for (const [name, command] of Object.entries(wrong)) assertEquals(assignedVariable(String(command)), name);
  assertEquals(assignedVariable("({ visits: count }) => { count--; }"), "visits");
  assertEquals(assignedVariable("({ id }) => `order ${id++}`"), "id");
  assertEquals(assignedVariable("({ id }) => { /* it's new */ id++; return 'done'; }"), "id");
  assertEquals(assignedVariable("({ id }) => { // a ` sign\n id++; return `done`; }"), "id");
  assertEquals(assignedVariable("({ id }) => { log('http://host'); id++; }"), "id");
  assertEquals(assignedVariable('({ page }) => `/items${page ? "?page=" + page : ""}`'), null);
  assertEquals(assignedVariable('({ "order-id": id }) => id++'), null);
  const right: ((...values: never[]) => unknown)[] = [
    (state: { visits: number }, by: number) => state.visits += by,
    ({ visits, list }: State) => list[0] = visits,
    ({ counters }: { counters: { next: number } }) => ++counters.next,
    ({ pair }: { pair: [number, number] }) => --pair[0],
    ({ visits }: State, list: { visits: number }) => list.visits = visits === 1 ? 2 : 3,
    ({ visits }: State) => [1].map((one) => visits <= one),
    ({ visits }: State) => "/items?visits=" + visits,
    ({ visits }: State) => `/items?visits=${visits}`,
  ];
  for (const command of right) assertEquals(assignedVariable(String(command)), null);
  const doubtful = [
    "({ id }) => { for (let id = 0; id < 3; id++) log(id); }",
    "({ id }) => { { let first = f(1), id = 2; } }",
    "({ id }) => { { const { id = 2 } = other; } }",
    "({ id }) => list.map((id) => id += 1)",
    "({ id }) => list.map(id => id++)",
    "({ id }) => list.map(function (id = 1) { return id; })",
    "({ id }, url) => /[?&]id=(.*)/.test(url) && id",
    "({visits:e},t)=>(e=e.get(t),e+1)",
    "state => { let id = 0; state.log.push({ id }); id++; }",
    "async s=>{let sum=0;s.log.push({total:sum}),sum+=1}",
    "({ id }, order) => { order.\n  id = id; }",
  ];
  for (const source of doubtful) assertEquals(assignedVariable(source), null, source);
  assertEquals(assignedVariable("({ id }) => { const next = id + 1; if (id > 0) { id = next; } }"), "id");
});

Deno.test("replicate refuses a command that assigns to a destructured field", async () => {
  const commands = { visit: ({ visits }: { visits: number }) => visits += 1 };
  const options = { dataDir: "data", platform: new MemoryPlatform(), state: () => ({ visits: 0 }), commands };
  await assertRejects(() => replicate(options), StateError, "assign to state.visits");
});
