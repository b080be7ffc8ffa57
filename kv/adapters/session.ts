/**
 * The adapter for express-session.
 *
 * @module
 */
import { type AdapterOptions, checkedPrefix, validTtl, write } from "./common.ts";
import { invalidArgument } from "../client/errors.ts";
import type { KeyCalls } from "../client/key_calls.ts";

interface Session {
  readonly cookie?: { readonly expires?: Date | string | null };
}

type Callback = (error: unknown, result?: unknown) => void;

/** How long an unused session lasts if its cookie has no expiry time: one day. */
const defaultTtlMs = 86_400_000;

function ttlOf({ cookie }: Session): number {
  return cookie?.expires ? new Date(cookie.expires).getTime() - Date.now() : defaultTtlMs;
}

function answer(call: Promise<unknown>, done?: Callback): void {
  call.then((result) => done?.(null, result), done ?? console.error);
}

/**
 * Returns the `store` for `session({ store })`. `session` is the default export of express-session, whose class a store
 * must extend. The default prefix is "sessions/".
 */
export function sessionStore<Store extends object>(
  clerk: KeyCalls,
  session: { readonly Store: abstract new () => Store },
  options: AdapterOptions = {},
): Store {
  const prefix = checkedPrefix("sessionStore()", clerk, options, "sessions/");
  if (typeof session?.Store !== "function") {
    throw invalidArgument(
      "Cannot call sessionStore(): the second argument has no Store; give the express-session module",
    );
  }
  // Not putJson(), which rejects NaN and functions; other session stores accept them.
  const set = async (id: string, data: Session) => await write(clerk, prefix + id, JSON.stringify(data), ttlOf(data));
  const touch = (id: string, ttlMs: number) =>
    ttlMs <= 0 ? clerk.delete(prefix + id) : clerk.expire(prefix + id, validTtl(ttlMs));
  const all = () =>
    Array.fromAsync(
      clerk.scan({ prefix }),
      ({ key, value }) => ({ ...JSON.parse(String(value)), id: key.slice(prefix.length) }),
    );
  return Object.assign(Reflect.construct(session.Store, []), {
    get: (id: string, done: Callback) => answer(clerk.getJson(prefix + id), done),
    set: (id: string, data: Session, done?: Callback) => answer(set(id, data), done),
    touch: (id: string, data: Session, done?: Callback) => answer(touch(id, ttlOf(data)), done),
    destroy: (id: string, done?: Callback) => answer(clerk.delete(prefix + id), done),
    length: (done: Callback) => answer(clerk.count({ prefix }), done),
    clear: (done?: Callback) => answer(clerk.deletePrefix(prefix), done),
    all: (done: Callback) => answer(all(), done),
  });
}
