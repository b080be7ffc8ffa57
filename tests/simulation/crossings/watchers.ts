/**
 * A client whose watches stay open for as long as it runs. Whenever the writes pause, each must arrive at the store's state.
 *
 * @module
 */
import type { WatchTarget } from "../../../kv/client/watches/watch.ts";
import type { Value } from "../../../kv/values.ts";
import { acrossRecovery, tolerating } from "./calls.ts";
import type { AnyClerk, Store } from "./store.ts";
import { busyPrefix } from "./writers.ts";

/** A token for "app/" covers both. */
const quietPrefixes = ["app/quiet/", "election/app/quiet/"];
const prefixes = [...quietPrefixes, busyPrefix];

type Entries = Iterable<readonly [string, Value]>;

export class Watchers {
  readonly #store: Store;
  readonly #keys: readonly string[];
  /** What the consumer of each watch takes its keys to be. */
  readonly #views = new Map<WatchTarget, Entries>();
  readonly #handles: AsyncDisposable[] = [];
  #changes = 0;

  constructor(store: Store) {
    this.#store = store;
    this.#keys = Array.from({ length: store.plan.watchedKeys }, (_, at) => `${quietPrefixes[at % 2]}${at}`);
  }

  /** The number of open watches. */
  get size(): number {
    return this.#views.size;
  }

  /** Opens the watches and a mirror. */
  async open(clerk: AnyClerk): Promise<void> {
    const random = this.#store.simulation.random.stream("watchers");
    const mirrored = { prefix: busyPrefix };
    const mirror = await clerk.mirror(mirrored);
    this.#views.set(mirrored, mirror);
    this.#handles.push(mirror);
    const ranges = prefixes.filter(() => random.chance(0.5)).map((prefix) => ({ prefix }));
    for (const target of random.shuffle([...ranges, ...this.#keys.map((key) => ({ key }))])) {
      this.#store.spawn(this.#consume(clerk, target));
    }
  }

  /** Closes the watches and the mirror. */
  async close(): Promise<void> {
    this.#views.clear();
    for (const handle of this.#handles.splice(0)) await handle[Symbol.asyncDispose]();
  }

  /** Changes the quiet keys with another client, and waits until all views equal the store. */
  async check(auditor: AnyClerk): Promise<void> {
    const store = this.#store;
    // All values have the same size, so that a full store accepts them, unless a disaster has lost their keys.
    const value = String(this.#changes++).padStart(3);
    const writes = this.#keys.map((key) => acrossRecovery(() => tolerating(["storeFull"], auditor.put(key, value))));
    await store.within("a change of the watched keys", Promise.all(writes));
    await store.eventually("watch", () => store.within("a read of the watched keys", this.#findProblem(auditor)));
  }

  async #findProblem(auditor: AnyClerk): Promise<string | null> {
    const pages = await Promise.all(prefixes.map((prefix) => auditor.range({ prefix })));
    const stored = pages.flatMap(({ entries }) => entries);
    for (const [target, view] of this.#views) {
      const selected = stored.filter(({ key }) => "key" in target ? key === target.key : key.startsWith(target.prefix));
      const expected = textOf(selected.map(({ key, value }) => [key, value] as const));
      if (textOf(view) === expected) continue;
      return `the watch of ${JSON.stringify(target)} shows [${textOf(view)}], but the store has [${expected}]`;
    }
    return null;
  }

  async #consume(clerk: AnyClerk, target: WatchTarget): Promise<void> {
    const view = new Map<string, Value>();
    this.#views.set(target, view);
    const watch = clerk.watch(target, { snapshot: "first" });
    this.#handles.push(watch);
    for await (const event of watch) {
      if (event.kind === "put") view.set(event.key, event.value);
      if (event.kind === "delete") view.delete(event.key);
      if (event.kind !== "snapshot") continue;
      view.clear();
      for (const { key, value } of event.entries) view.set(key, value);
    }
  }
}

function textOf(entries: Entries): string {
  return [...entries].map(([key, value]) => `${key}=${value}`).sort().join(", ");
}
