/**
 * The program of the rows on `replicate()` and `connect()`.
 *
 * @module
 */
import { replicate, type Replicated, ReplicatedMap } from "../../../mod.ts";
import { type User, userOf } from "../collections/users.ts";
import { times } from "./row.ts";

/** The records that one call of `load` stores. */
export const batchRecords = 500;
export const todoCount = 1_000;

interface State {
  users: ReplicatedMap<number, User>;
  todos: { id: number; isDone: boolean }[];
  count: number;
}

const commands = {
  load({ users }: State, from: number): void {
    for (let id = from; id < from + batchRecords; id++) users.set(id, userOf(id));
  },
  touch: ({ users }: State, id: number): void => void users.update(id, (user) => void user.createdAt++),
  toggle({ todos }: State, id: number): void {
    const todo = todos.find((todo) => todo.id === id);
    if (todo !== undefined) todo.isDone = !todo.isDone;
  },
  add: (state: State): number => ++state.count,
};

export type App = Replicated<State, typeof commands>;

/** Starts a single node. */
export function startApp(dataDir: string, listen: string): Promise<App> {
  const state = (): State => ({
    users: new ReplicatedMap(),
    todos: times(todoCount, (id) => ({ id, isDone: false })),
    count: 0,
  });
  return replicate({ dataDir, listen, state, commands, onEvent() {} });
}
