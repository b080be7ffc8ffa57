/**
 * The adapter for unstorage, which is the storage layer of Nitro and Nuxt.
 *
 * @module
 */
import { read } from "./common.ts";
import { checkedOptions, type ExpiringAdapterOptions, writerOf } from "./expiring.ts";
import type { KeyCalls } from "../client/key_calls.ts";
import type { KeyAndVersion, Page } from "../client/options.ts";
import type { Value } from "../values.ts";

/** The methods that unstorage requires of a driver. */
export interface UnstorageDriver {
  /** Whether a key exists. */
  hasItem(key: string): Promise<boolean>;
  /** Returns a value as a string, or null if the key is missing. */
  getItem(key: string): Promise<string | null>;
  /** Returns the keys that start with `base`. */
  getKeys(base?: string): Promise<string[]>;
}

/** A driver that also writes, as Astro's sessions require. Its other methods are only for unstorage. */
export interface WritableUnstorageDriver extends UnstorageDriver {
  /** Writes a value. `ttl` is in seconds. */
  setItem(key: string, value: string, options?: { readonly ttl?: number }): Promise<void>;
  /** Deletes a key. */
  removeItem(key: string): Promise<void>;
}

/**
 * Returns the `driver` for `createStorage({ driver })`. The default prefix is "unstorage/".
 *
 * `setItemRaw` takes a string or a `Uint8Array`. `getItemRaw` returns bytes as a `Uint8Array`; use `Buffer.from(bytes)`
 * where you need a `Buffer`. If unstorage's `watch` falls so far behind that the servers have discarded its changes, it
 * reports every key as updated, and continues. It misses the removals in that gap.
 */
export function unstorageDriver(clerk: KeyCalls, options: ExpiringAdapterOptions = {}): WritableUnstorageDriver {
  const { prefix, ttlMs } = checkedOptions("unstorageDriver()", clerk, options, "unstorage/");
  const write = writerOf(clerk, ttlMs);
  const watches = new Set<AsyncDisposable>();
  const getItemRaw = (key: string) => read(clerk, prefix + key);
  const setItem = (key: string, value: Value, { ttl: seconds = 0 } = {}) =>
    write(prefix + key, value, seconds > 0 ? seconds * 1000 : undefined);
  const unwatch = async (watch: AsyncDisposable): Promise<void> => {
    if (watches.delete(watch)) await watch[Symbol.asyncDispose]();
  };
  const driver = {
    name: "balsa",
    flags: { ttl: true },
    hasItem: async (key: string) => await getItemRaw(key) !== null,
    async getItem(key: string) {
      const value = await getItemRaw(key);
      return value === null || typeof value === "string" ? value : new TextDecoder().decode(value);
    },
    getItemRaw,
    setItem,
    setItemRaw: setItem,
    // unstorage's type allows no result, but a program in JavaScript may use it.
    removeItem: (key: string) => clerk.delete(prefix + key) as Promise<unknown> as Promise<void>,
    clear: (base = "") => clerk.deletePrefix(prefix + base),
    async getKeys(base = "") {
      const keys: string[] = [];
      for (let cursor: string | null = null;;) {
        const page: Page<KeyAndVersion> = await clerk.keys({ prefix: prefix + base, cursor });
        keys.push(...page.entries.map(({ key }) => key.slice(prefix.length)));
        if (page.cursor === null) return keys;
        cursor = page.cursor;
      }
    },
    async watch(notify: (event: "update" | "remove", key: string) => void) {
      const watch = clerk.watch({ prefix }, { snapshot: "ifCompacted" });
      await watch.started;
      watches.add(watch);
      const forward = async (): Promise<void> => {
        for await (const event of watch) {
          if (event.kind === "snapshot") {
            // The watch fell behind, so any key may have changed. Removals in the gap are missed.
            for (const { key } of event.entries) notify("update", key.slice(prefix.length));
          } else {
            notify(event.kind === "put" ? "update" : "remove", event.key.slice(prefix.length));
          }
        }
      };
      // unstorage has no way to report the error.
      forward().catch((error) =>
        error?.code === "closed" || console.error("Balsa: unstorage's watch has ended:", error)
      );
      return () => unwatch(watch);
    },
    dispose: () => Promise.all([...watches].map(unwatch)),
  };
  return driver;
}
