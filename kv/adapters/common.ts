/**
 * What the adapters share: their options, and the conventions of other libraries for missing keys and TTLs.
 *
 * @module
 */
import { checkOf } from "../client/checks.ts";
import { assertClerk } from "../client/core.ts";
import type { KeyCalls } from "../client/key_calls.ts";
import { maxKeyTtlMs } from "../limits.ts";
import type { Value } from "../values.ts";

/** Options of an adapter. */
export interface AdapterOptions {
  /**
   * The start of all its keys. Use it for nothing else, because clearing the adapter deletes every key with it.
   *
   * It counts towards a key's size limit.
   */
  readonly prefix?: string | undefined;
}

const check = checkOf<AdapterOptions>({ prefix: "string" });

/** Checks the arguments of the function `call`, and returns its prefix. */
export function checkedPrefix(call: string, clerk: KeyCalls, options: AdapterOptions, defaultPrefix: string): string {
  assertClerk(call, clerk);
  check.assert(call, options);
  return options.prefix ?? defaultPrefix;
}

/** Returns a key's value, or null if it is missing. */
export async function read(clerk: KeyCalls, key: string): Promise<Value | null> {
  const { value, version } = await clerk.getWithVersion(key);
  return version === 0 ? null : value;
}

/** Returns the nearest TTL that the store accepts for a positive duration. */
export function validTtl(ttlMs: number): number {
  return Math.min(Math.ceil(ttlMs), maxKeyTtlMs);
}

/** Sets a key's value, or deletes the key if its TTL has already elapsed. */
export async function write(clerk: KeyCalls, key: string, value: Value, ttlMs?: number): Promise<void> {
  if (ttlMs === undefined) await clerk.put(key, value);
  else if (ttlMs <= 0) await clerk.delete(key);
  else await clerk.put(key, value, { ttlMs: validTtl(ttlMs) });
}

/** Deletes an adapter's keys. Without a prefix, they cannot be distinguished from the other keys of the store. */
export async function clear(clerk: KeyCalls, prefix: string): Promise<number> {
  if (prefix !== "") return await clerk.deletePrefix(prefix);
  throw new TypeError(
    "Cannot clear the adapter: its prefix is empty, so all keys would be deleted; give it a prefix",
  );
}
