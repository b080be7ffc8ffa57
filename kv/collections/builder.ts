/**
 * Adds indexes to the catalog, builds them, and drops them.
 *
 * ```text
 * (none) ─► building ─► ready
 *              └──────────┴─► gone
 * ```
 *
 * A build has no background task. It advances while a call waits for it, and the calls of one handle share each page.
 *
 * @module
 */
import { fillPage } from "./backfill.ts";
import { type Call, startCall } from "./call.ts";
import { type Catalog, findReady, isSame, type State } from "./catalog.ts";
import { CollectionError, quote } from "./errors.ts";
import type { Definition, Index } from "./layout.ts";
import type { CallOptions, KeyCalls } from "../client/mod.ts";

/** Settings of `Collection.sync`. It has no time limit by default. */
export interface SyncOptions extends CallOptions {
  /** Also drops the indexes that are not declared here. Do so once no running instance declares them. */
  readonly prune?: boolean | undefined;
  /** Builds the declared indexes anew, as after an edit in the shell. Queries use the old ones meanwhile. */
  readonly rebuild?: boolean | undefined;
  /**
   * Called after each page of up to 1,000 records, with the index's name, the number of records that it has, and an
   * estimate of all. The build waits for it, and ends if it throws.
   */
  readonly onProgress?: ((progress: { index: string; done: number; total: number }) => unknown) | undefined;
}

/** `outdated` has the tags that a rebuild replaces. */
type BuildOptions = { readonly outdated?: readonly string[]; readonly onPage?: (done: number) => Promise<unknown> };

/** Calls repeat the error of a failed build for this many milliseconds, so that they do not all start another. */
const failurePauseMs = 10_000;

export class Builder {
  readonly #catalog: Catalog;
  /** The page that is being indexed, by tag. */
  readonly #pages = new Map<string, Promise<number>>();
  readonly #failures = new Map<Definition, { readonly error: Error; readonly untilMs: number }>();

  constructor(catalog: Catalog) {
    this.#catalog = catalog;
  }

  /** Returns a declared index once it is ready. */
  build(call: Call, definition: Definition, options: BuildOptions = {}): Promise<Index> {
    return persist(() => this.#advance(call, definition, options));
  }

  /** See `Collection.sync`. */
  async sync(call: Call, { prune, rebuild, onProgress }: SyncOptions): Promise<void> {
    const { layout, declared } = this.#catalog;
    // A building index beside a ready one is left over from a rebuild.
    const isUnused = (index: Index, state: State): boolean =>
      ![...declared.values()].some((one) => isSame(one, index)) || (findReady(state, index) ?? index) !== index;
    if (prune) await this.#drop(call, isUnused);
    this.#failures.clear();
    const outdated = rebuild ? (await this.#catalog.load(call)).indexes.map(({ tag }) => tag) : [];
    const total = onProgress ? await call.clerk.count({ prefix: layout.records, ...call.limits() }) : 0;
    for (const [index, definition] of declared) {
      const onPage = (done: number): Promise<unknown> =>
        call.wait(Promise.resolve(onProgress?.({ index, done, total: Math.max(done, total) })), "onProgress hangs");
      await this.build(call, definition, { outdated, onPage });
    }
    await this.#drop(call, () => false);
  }

  /** Takes the next step of a build. Returns the index once it is ready. */
  async #advance(call: Call, definition: Definition, { outdated = [], onPage }: BuildOptions): Promise<Index | null> {
    const state = await this.#catalog.load(call);
    // A ready index comes before a building one of the same definition.
    const index = state.indexes.find((index) => isSame(index, definition) && !outdated.includes(index.tag));
    if (index?.ready) return index;
    const failure = this.#failures.get(definition);
    if (failure !== undefined && call.clerk.clock.monotonicMs() < failure.untilMs) throw failure.error;

    if (index === undefined) {
      const tag = Math.floor(call.clerk.random.next() * 36 ** 8).toString(36).padStart(8, "0");
      const kept = state.indexes.filter((other) => other.ready || !isSame(other, definition));
      await this.#catalog.replace(call, state, [...kept, { tag, ...definition, ready: false }]);
      return null;
    }
    const page = this.#pages.get(index.tag) ?? this.#startPage(call.clerk, state, index, definition);
    const reason = `the index ${quote(this.#catalog.nameOf(index))} is still building; call sync() when the app starts`;
    const done = await call.wait(page, reason);
    await onPage?.(done);
    return null;
  }

  /** Withdraws the index if a record does not fit it. The page belongs to no caller, so it has a call of its own. */
  #startPage(clerk: KeyCalls, state: State, index: Index, definition: Definition): Promise<number> {
    const call = startCall(clerk, {}, true);
    const page = fillPage({ call, catalog: this.#catalog, state, index }).catch(async (cause) => {
      if (!(cause instanceof CollectionError) && cause?.code !== "wrongType") throw cause;
      await this.#drop(call, ({ tag, ready }) => tag === index.tag && !ready);
      const name = this.#catalog.nameOf(index);
      const advice = "Delete the record, or correct it through a collection() that does not declare this index";
      const message = `Cannot build the index ${quote(name)}. ${cause.message}. ${advice}`;
      const error = new CollectionError("unbuildable", message, { cause, index: name });
      this.#failures.set(definition, { error, untilMs: clerk.clock.monotonicMs() + failurePauseMs });
      throw error;
    }).finally(() => this.#pages.delete(index.tag));
    this.#pages.set(index.tag, page);
    return page;
  }

  /** Removes indexes from the catalog, and then deletes the entries of all tags that it lacks. */
  #drop(call: Call, isDropped: (index: Index, state: State) => boolean): Promise<unknown> {
    const { layout } = this.#catalog;
    return persist(async () => {
      // A tag is in the catalog before it has entries, so the folders must be read first.
      const { folders } = await call.clerk.list({ prefix: layout.indexes, ...call.limits() });
      const state = await this.#catalog.load(call);
      const kept = state.indexes.filter((index) => !isDropped(index, state));
      if (kept.length < state.indexes.length) return await this.#catalog.replace(call, state, kept).then(() => null);
      const orphans = folders.filter((folder) => !kept.some((index) => layout.prefixOf(index) === folder));
      for (const folder of orphans) await call.clerk.deletePrefix(folder, call.limits());
      return state;
    });
  }
}

/**
 * Repeats `step` until it returns a value. A step begins with a read, and is safe to repeat. So an unknown outcome is no
 * failure, and must not reach a caller, who would take it for that of its own write.
 */
async function persist<Result>(step: () => Promise<Result | null>): Promise<Result> {
  for (;;) {
    const result = await step().catch((error) => error?.code === "unknown" ? null : Promise.reject(error));
    if (result !== null) return result;
  }
}
