/** Programs with `replicate()` that TypeScript must reject, and programs that it must accept. */
import { assertEquals } from "@std/assert";
import { replicate, type Replicated, type ReplicatedCommand, type ReplicateOptions } from "../../../raft/mod.ts";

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

const programs = {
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
    const numbers: number[] = await Promise.all([1, 2].map(app.call.count));
    numbers.push(await app.call.next(), await app.call.next(undefined, { signal }));
    // @ts-expect-error: the argument has the wrong type.
    await app.call.count("1");
    const none: void = await app.call.clear();
    return [todos, numbers, none, await app.call.last()];
  },
};

Deno.test("replicate: the types reject async commands, classes in the state and writes in reads, and nothing else", () => {
  // The real test is that the programs above pass the type check.
  assertEquals(Object.keys(programs).length, 4);
});
