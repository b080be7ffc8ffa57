/** Programs with `replicate()` that TypeScript must reject, and programs that it must accept. */
import { assertEquals } from "@std/assert";
import {
  type CheckedContext,
  type CheckedEvery,
  type CommandState,
  type EffectContext,
  replicate,
  type Replicated,
  type ReplicatedCommand,
  type ReplicatedContext,
  type ReplicatedEffect,
  type ReplicateOptions,
  type StorableState,
} from "../../../raft/mod.ts";

const node = { id: "n1", listen: "127.0.0.1:0", peers: { n1: "127.0.0.1:0" }, dataDir: "data" } as const;

interface Todo {
  readonly text: string;
  done: boolean;
  tags: string[];
}
interface Todos {
  todos: Todo[];
  byName: Map<string, Todo>;
  last?: Todo;
  count: number;
}
const state = (): Todos => ({ todos: [], byName: new Map(), count: 0 });

class User {
  name = "ann";
  rename(name: string): void {
    this.name = name;
  }
}

type Context = CheckedContext<typeof commands, typeof effects>;
const commands = {
  add(_: Todos, todo: Todo, context: Context): void {
    context.after(0, "add", todo, { key: "a" });
    context.after(0, "mail", todo.text);
    context.after(0, "sweep");
    context.after(0, "sweep", undefined, { key: "b" });
    // @ts-expect-error: the command's argument has the wrong type.
    context.after(0, "add", todo.text);
    // @ts-expect-error: the effect's argument has the wrong type.
    context.after(0, "mail", todo);
    // @ts-expect-error: the argument is missing.
    context.after(0, "mail");
    // @ts-expect-error: there is no such name.
    context.after(0, "male", todo.text);
  },
  sweep: (state: Todos, _: undefined, context: Context) => context.after(state.count, "sweep"),
  unchecked: (_: Todos, name: string, context: ReplicatedContext) => context.after(0, name, 1),
};
const effects = { mail: (text: string, { id }: EffectContext) => Promise.resolve(text + id) };

const programs = {
  declared: () => replicate({ ...node, state, commands, effects, every: { sweep: 1000 } }),

  unchecked(shared: Record<string, ReplicatedCommand<Todos>>, mailers: Record<string, ReplicatedEffect>) {
    interface Periods {
      sweep: number;
    }
    const every: Periods = { sweep: 1000 };
    return [
      replicate({ ...node, state, commands, every }),
      replicate({ ...node, state, commands: { ...shared, go: (_, __, { after }) => after(1, "expire") } }),
      replicate({ ...node, state, commands, effects: { ...mailers, sms() {} }, every: { mail: 5 } }),
      replicate({
        ...node,
        state,
        commands,
        effects: {
          mail() {},
          both(to, context) {
            this.mail?.(to, context);
          },
        },
      }),
    ];
  },

  async scheduled() {
    const app = await replicate({
      ...node,
      state,
      effects: {
        charge: (by: number, { id }) => app.call.count(by, { idempotencyKey: id }),
        report: () => {},
      },
      commands: {
        count: (state, by: number) => state.count += by,
        later(state, name: string, context) {
          context.after(0, "count", 1);
          context.after(0, "charge", 1, { key: name });
          // A name that is computed cannot be checked, and a helper may take any context.
          context.after(0, name);
          context.after(0, `step${state.count}`);
          commands.unchecked(state, name, context);
        },
        clear: (state) => state.count = 0,
      },
      every: { clear: 1000, report: 1000 },
    });
    type Every = CheckedEvery<typeof commands, typeof effects>;
    // @ts-expect-error: there is no such name.
    await replicate({ ...node, state, commands, effects, every: { sweep: 1000, male: 1000 } satisfies Every });
    await replicate({ ...node, state, commands, effects, every: { sweep: 1000 } satisfies Every });
    // @ts-expect-error: recurring work gets no argument.
    await replicate({ ...node, state, commands, effects, every: { mail: 1000 } satisfies Every });
    // @ts-expect-error: a step returns "more" or nothing.
    await replicate({ ...node, state, commands: {}, version: 1, migrations: { 1: (state) => state.count > 0 } });
    return await app.call.count(1) satisfies number;
  },

  refused: () => [
    replicate({
      ...node,
      state,
      commands: {
        // @ts-expect-error: a command cannot be async.
        async add(state) {
          await Promise.resolve();
          state.count++;
        },
      },
    }),
    // @ts-expect-error: the state cannot contain a class instance.
    replicate({ ...node, state: () => ({ user: new User() }), commands: {} }),
    // @ts-expect-error: the state cannot contain a function.
    replicate({ ...node, state: () => ({ log: (text: string) => text }), commands: {} }),
    replicate({
      ...node,
      state: () => ({ todos: [], empty: [] as [] }),
      commands: {
        add(state, todo: Todo) {
          // @ts-expect-error: TypeScript cannot infer the item type of an empty array.
          state.todos.push(todo);
          // For an untyped empty array, the parameter type of `push` is a string literal with advice, so that the
          // advice appears in the compiler error. Only that exact string is accepted.
          state.todos.push("Give the empty list its type, as in `todos: [] as Todo[]`");
        },
        // A command can declare the item type, or replace the array.
        declared: ({ todos }: { todos: Todo[] }, todo: Todo) => todos.push(todo),
        clear(state) {
          state.todos = [];
          return state.empty.length satisfies 0;
        },
      },
    }),
  ],

  async read(app: Replicated<Todos, Record<never, never>>): Promise<unknown> {
    // @ts-expect-error: a read cannot write.
    await app.read((state) => state.count++);
    // @ts-expect-error: nor can it write to nested objects.
    await app.read((state) => state.todos[0]!.done = true);
    // The result of a read is a copy, so it may be modified.
    const todo = await app.read(({ todos }) => todos[0]);
    if (todo !== undefined) todo.done = true;
    const all: Todo[] = await app.read(({ todos }) => todos.filter(({ done }) => done));
    all.push({ text: "", done: false, tags: [] });
    const byName: Map<string, Todo> = await app.read(({ byName }) => byName);
    const textsOf = ({ todos }: Todos): string[] => todos.map(({ text }) => text);
    const texts: string[] = [...await app.read(textsOf), ...await app.read((state) => textsOf(state))];
    const stale: number = await app.read((state: Todos) => state.count, { consistency: "stale", timeoutMs: 5 });
    for await (const todos of app.follow((state) => state.todos)) return [todos[0]?.text, byName, texts, stale];
    return null;
  },

  /** Programs may wrap `replicate()`. */
  async wrapped<Commands extends Record<string, ReplicatedCommand<Todos>>>(commands: Commands) {
    const options: ReplicateOptions<Todos, Commands> = { ...node, state, commands };
    return await replicate(options);
  },

  /** Options that were typed for release 0.2, with and without type arguments. */
  released(options: ReplicateOptions<Todos, Record<"tick", ReplicatedCommand<Todos>>>, names: Record<string, number>) {
    const mail: ReplicatedEffect = () => Promise.resolve(1);
    return [
      replicate(options),
      replicate<Todos, Record<"tick", ReplicatedCommand<Todos>>>({ ...options, effects: { mail }, every: { mail: 1 } }),
      replicate({ ...options, commands: { tick: (_state, _, context) => context.after(0, "any") }, every: names }),
      replicate({ ...node, state, commands: {}, effects: undefined, every: undefined }),
      replicate({
        ...node,
        state,
        commands: { tick(_state, _: null) {}, tock(_state, _: never) {}, ...names.debug ? { reset() {} } : {} },
        effects: names.mail ? { mail } : {},
        every: { tick: 1, tock: 1 },
      }),
    ];
  },

  /** The signature of release 0.2. */
  signature: <State extends object, Commands extends Record<string, ReplicatedCommand<CommandState<State>>>>(
    options: ReplicateOptions<State, Commands> & {
      readonly state: () => StorableState<State>;
      readonly commands: ThisType<Commands>;
    },
  ): Promise<Replicated<State, Commands>> => replicate<State, Commands>(options),

  /** Also of release 0.2: generic names, and recurring work that does without the argument that its type requires. */
  generic: <Known extends "trim" | "mail", Free extends string>(known: Known, free: Free) =>
    replicate({
      ...node,
      state,
      effects: { mail: (_to: string) => {} },
      commands: {
        trim({ todos }, keep: number, context) {
          todos.splice(keep ?? 100);
          context.after(0, known);
          context.after<"trim">(0, "trim");
          context.after(0, free, 1, { key: "a" });
        },
      },
      every: { trim: 1000, mail: 1000 },
    }),

  async called() {
    const app = await replicate({
      ...node,
      state,
      commands: {
        add(state, todo: Todo) {
          state.todos.push(todo);
          return state.todos;
        },
        count: (state, by: number) => state.count += by,
        next: (state) => ++state.count,
        last: ({ last }) => last,
        twice(state, by: number): number {
          this.count(state, by);
          return this.count(state, by);
        },
        clear(state) {
          state.todos = [];
        },
      },
    });
    const { signal } = new AbortController();
    const todos: Todo[] = await app.call.add({ text: "", done: false, tags: [] }, { timeoutMs: 100, signal });
    // @ts-expect-error `map` would pass the index as the options.
    void (() => [1, 2].map(app.call.count));
    const numbers: number[] = await Promise.all([1, 2].map((by) => app.call.count(by)));
    numbers.push(await app.call.next(), await app.call.next(undefined, { signal }));
    // @ts-expect-error: the argument has the wrong type.
    await app.call.count("1");
    const none: void = await app.call.clear();
    return [todos, numbers, none, await app.call.last()];
  },
};

Deno.test("replicate: the types reject async commands, classes in the state and writes in reads, and nothing else", () => {
  // The real test is that the programs above pass the type check.
  assertEquals(Object.keys(programs).length, 10);
});
