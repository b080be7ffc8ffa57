/** What the tests of collections share. They run in virtual time, on a store with a quota of 1 MiB. */
import { AsyncLocalStorage } from "node:async_hooks";
import { assertRejects } from "@std/assert";
import { coreOf } from "../../../kv/client/core.ts";
import { type Collection, collection, type CollectionError, typed } from "../../../kv/collections/mod.ts";
import type { KeyCalls } from "../../../mod.ts";
import { slow } from "../../support/slow.ts";
import { inQueueWorld, type World } from "../client/queue/world.ts";

/** The hash tag is that of the world's queue, so that both are in one shard. */
export const name = "{q}/users";

type User = { email: string; team?: string; n?: number; tags?: string[] };
type Users = Collection<User, User, typeof declaration.unique, typeof declaration.indexes>;

const schema = typed<User>();
const declaration = { schema, unique: { email: ["email"] }, indexes: { byTeam: ["team", "n"] } } as const;

export const usersOf = (clerk: KeyCalls): Users => collection(clerk, name, declaration);
export const red = { index: "byTeam", equals: ["red"] } as const;
export const emailsOf = ({ records }: { records: User[] }): string[] => records.map(({ email }) => email);
export const outcomeOf = (call: Promise<unknown>): Promise<string> => call.then(() => "ok", ({ code }) => code);
export const errorOf = (call: Promise<unknown>): Promise<CollectionError> => assertRejects(() => call);

/** Runs a function outside any transaction, as another request would. */
export const outside = AsyncLocalStorage.snapshot();

type Body = (users: Users, world: World) => Promise<void>;

export function test(title: string, body: Body): void {
  Deno.test(`collections: ${title}`, () => inQueueWorld((world) => body(usersOf(world.clerk), world)));
}

/** Registers the test for a Clerk and for a ShardClerk. */
export function testBoth(title: string, body: Body): void {
  test(title, body);
  slow.test(`sharded collections: ${title}`, () => inQueueWorld((world) => body(usersOf(world.clerk), world), true));
}

/** Stores records without a collection, as an import does. */
export async function importRecords({ clerk }: World, count: number): Promise<void> {
  const put = (n) => clerk.putJson(`${name}/${String(n).padStart(5, "0")}`, { email: `${n}`, team: "red", n });
  await Promise.all(Array.from({ length: count }, (_, n) => put(n)));
}

/** Returns a list that collects the kind of each operation and query that a Clerk sends. */
export function requestsOf(clerk: KeyCalls): string[] {
  const kinds: string[] = [];
  for (const method of ["execute", "ask"]) afterEach(clerk, method, ({ kind }) => kinds.push(kind));
  return kinds;
}

/** Calls `after` with each request of that method of a Clerk or its core, before its caller gets the answer. */
export function afterEach(clerk: KeyCalls, method: string, after: (request, answer) => unknown): void {
  const owner = method in clerk ? clerk : coreOf(clerk);
  const send = owner[method].bind(owner);
  owner[method] = async (request, ...rest) => {
    const answer = await send(request, ...rest);
    await after(request, answer);
    return answer;
  };
}
