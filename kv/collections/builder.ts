/**
 * Adds indexes to the catalog, builds them, and drops them.
 *
 * ```text
 * (none) ─► building ─► ready
 *              └──────────┴─► gone
 * ```
 *
 * A build has no background task. It advances while a call waits for it, and the calls of one Clerk share each page.
 *
 * @module
 */
import { fillPage } from "./backfill.ts";
import { type Call, mapsByClerk, startCall } from "./call.ts";
import { type Catalog, findReady, isSame, type State } from "./catalog.ts";
import { CollectionError } from "./errors.ts";
import type { Definition, Index } from "./layout.ts";
import type { CallOptions, KeyCalls } from "../client/mod.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/** Settings of `Collection.sync`. It has no time limit by default. */
export interface SyncOptions extends CallOptions {
  /** Also drops the indexes that are not declared here. Do so once no running instance declares them. */
  readonly prune?: boolean | undefined;
  /**
   * Builds the declared indexes anew, as after an edit in the shell. Queries use the old ones meanwhile, so a record's
   * entries in both count towards its limit. If they exceed it, prune the index and declare it again.
   */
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

/** The page that is being indexed, by the index's prefix. */
const pagesOf = mapsByClerk<Promise<number>>();
/** The last failure of a build, by {@link failureKey}. */
const failuresOf = mapsByClerk<{ readonly error: Error; readonly untilMs: number }>();
const failureKey = ({ layout }: Catalog, { fields, unique }: Definition): string =>
  JSON.stringify([layout.catalog, fields, unique]);

/** Returns a declared index once it is ready. */
export function build(call: Call, catalog: Catalog, wanted: Definition, options: BuildOptions = {}): Promise<Index> {
  return persist(() => advance(call, catalog, wanted, options));
}

/** See `Collection.sync`. */
export async function sync(call: Call, catalog: Catalog, { prune, rebuild, onProgress }: SyncOptions): Promise<void> {
  const { layout, declared } = catalog;
  // A building index beside a ready one is left over from a rebuild.
  const isUnused = (index: Index, state: State): boolean =>
    ![...declared.values()].some((one) => isSame(one, index)) || (findReady(state, index) ?? index) !== index;
  if (prune) await drop(call, catalog, isUnused);
  const outdated = rebuild ? (await catalog.load(call)).indexes.map(({ tag }) => tag) : [];
  const total = onProgress ? await call.clerk.count({ prefix: layout.records, ...call.limits() }) : 0;
  for (const [index, definition] of declared) {
    const onPage = (done: number): Promise<unknown> =>
      call.wait(Promise.resolve(onProgress?.({ index, done, total: Math.max(done, total) })), "onProgress hangs");
    failuresOf(call.clerk).delete(failureKey(catalog, definition));
    await build(call, catalog, definition, { outdated, onPage });
  }
  await drop(call, catalog, () => false);
}

/** Takes the next step of a build. Returns the index once it is ready. */
async function advance(call: Call, catalog: Catalog, wanted: Definition, options: BuildOptions): Promise<Index | null> {
  const state = await catalog.load(call);
  // A ready index comes before a building one of the same definition.
  const index = state.indexes.find((index) => isSame(index, wanted) && !options.outdated?.includes(index.tag));
  if (index?.ready) return index;
  const failure = failuresOf(call.clerk).get(failureKey(catalog, wanted));
  if (failure !== undefined && call.clerk.clock.monotonicMs() < failure.untilMs) throw failure.error;

  if (index === undefined) {
    const tag = Math.floor(call.clerk.random.next() * 36 ** 8).toString(36).padStart(8, "0");
    const kept = state.indexes.filter((other) => other.ready || !isSame(other, wanted));
    await catalog.replace(call, state, [...kept, { tag, ...wanted, ready: false }]);
    return null;
  }
  const pages = pagesOf(call.clerk);
  const prefix = catalog.layout.prefixOf(index);
  const page = pages.get(prefix) ?? runPage(call.clerk, catalog, state, index).finally(() => pages.delete(prefix));
  pages.set(prefix, page);
  const reason = `the index ${quote(catalog.nameOf(index))} is still building; call sync() when the app starts`;
  const done = await call.wait(page, reason);
  await options.onPage?.(done);
  return null;
}

/** Withdraws the index if a record does not fit it. The page belongs to no caller, so it has a call of its own. */
function runPage(clerk: KeyCalls, catalog: Catalog, state: State, index: Index): Promise<number> {
  const call = startCall(clerk, {}, true);
  return fillPage({ call, catalog, state, index }).catch(async (cause) => {
    if (!(cause instanceof CollectionError) && cause?.code !== "wrongType") throw cause;
    await drop(call, catalog, ({ tag, ready }) => tag === index.tag && !ready);
    const name = catalog.nameOf(index);
    const advice = "Delete the record, or correct it through a collection() that does not declare this index";
    const message = `Cannot build the index ${quote(name)}. ${cause.message}. ${advice}`;
    const error = new CollectionError("unbuildable", message, { cause, index: name });
    failuresOf(clerk).set(failureKey(catalog, index), { error, untilMs: clerk.clock.monotonicMs() + failurePauseMs });
    throw error;
  });
}

/** Removes indexes from the catalog, and then deletes the entries of all tags that it lacks. */
function drop(call: Call, catalog: Catalog, isDropped: (index: Index, state: State) => boolean): Promise<unknown> {
  const { layout } = catalog;
  return persist(async () => {
    // A tag is in the catalog before it has entries, so the folders must be read first.
    const { folders } = await call.clerk.list({ prefix: layout.indexes, ...call.limits() });
    const state = await catalog.load(call);
    const kept = state.indexes.filter((index) => !isDropped(index, state));
    if (kept.length < state.indexes.length) return await catalog.replace(call, state, kept).then(() => null);
    const orphans = folders.filter((folder) => !kept.some((index) => layout.prefixOf(index) === folder));
    for (const folder of orphans) await call.clerk.deletePrefix(folder, call.limits());
    return state;
  });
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
