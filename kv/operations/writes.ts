/**
 * The writes of one command, which take effect together or not at all, and which obey the rules of collections
 * (`kv/state/collections/mod.ts`).
 *
 * A write to a reserved key is refused, with one exception. A put of a well-formed catalog declares its definitions, as
 * an import does. Nothing else in it is trusted. It takes no step of a build, so that it can be undone. No other
 * operation may turn a plain key into a catalog.
 *
 * @module
 */
import { type Catalog, catalogSuffix, isRecordOf, parseCatalog, progressSuffix } from "../state/collections/catalog.ts";
import { declare } from "../state/indexing/declare.ts";
import { EntryChanges, type RecordChange, settle } from "../state/indexing/entries.ts";
import type { IndexWrites } from "../legacy/index_writes.ts";
import { refused } from "../state/collections/refusals.ts";
import type { NumericOutcome, OperationFailure, Savepoint, UndoRecord } from "../state/store.ts";
import type { Value } from "../values.ts";
import { hasRunOut, type Lifetime, lifetimeOf, setLifetime } from "./lifetime.ts";
import type { KvState, OperationDefinition } from "./operation.ts";
import { Utf8Text } from "../../raft/common/encoding/utf8_text.ts";
import type { CommandContext } from "../../raft/rsm/service/served_machine.ts";

/** An operation that writes `key`, and for a rename also `to`. */
interface Write {
  readonly kind: string;
  readonly key: string;
  readonly to?: string;
  readonly value?: Value | Utf8Text;
  /** The version that the key must have. */
  readonly version?: number;
}

type Undo = UndoRecord & { readonly lifetime: Lifetime; isChange: boolean };

const storeFull: OperationFailure = { kind: "failed", reason: "storeFull" };

/** Returns the definition of a write outside a transaction. A plain key takes the direct path. */
export function alone<Item extends Write>(definition: OperationDefinition<Item>): OperationDefinition<Item> {
  const isPlain = ({ store: { collections } }: KvState, key: string): boolean =>
    collections.ownerOf(key) === undefined && collections.declaredBy(key) === null;
  const hasTarget = definition.kind === "rename";
  return {
    ...definition,
    apply(state, it, context) {
      if (isPlain(state, it.key) && (!hasTarget || isPlain(state, it.to as string))) {
        return definition.apply(state, it, context);
      }
      const writes = new Writes(state, context);
      const outcome = writes.write(definition, it, 0);
      const failure = typeof outcome === "number" ? writes.commit() : outcome;
      if (failure !== null) writes.rollBack();
      return failure ?? outcome;
    },
  };
}

/** End it with a {@link commit} that succeeds, or with {@link rollBack}. */
export class Writes {
  readonly #state: KvState;
  readonly #context: CommandContext;
  readonly #indexWrites: IndexWrites | null;
  readonly #savepoint: Savepoint;
  readonly #bytesBefore: number;
  readonly #undo: Undo[] = [];
  #records: Map<string, RecordChange> | undefined;
  /** The last step that wrote a record. */
  lastRecordPosition = 0;

  constructor(state: KvState, context: CommandContext, indexWrites: IndexWrites | null = null) {
    this.#state = state;
    this.#context = context;
    this.#indexWrites = indexWrites;
    this.#savepoint = state.store.savepoint();
    this.#bytesBefore = state.store.bytes;
  }

  /** Executes a write. After a failure, only {@link rollBack} may follow. */
  write<Item extends Write>(definition: OperationDefinition<Item>, it: Item, position: number): NumericOutcome {
    const { store } = this.#state;
    const { collections } = store;
    const name = collections.declaredBy(it.to ?? it.key);
    if (name !== null && it.value !== undefined && it.kind !== "append") {
      const value = it.value instanceof Utf8Text ? it.value.toString() : it.value;
      collections.work.parse(it.key, value);
      const catalog = parseCatalog(value);
      if (catalog !== null) return this.#putCatalog(name, it, catalog, position);
    }
    const first = this.#undo.length;
    const early = this.#prepare(it, it.key, position) ??
      (it.to === undefined ? null : this.#prepare(it, it.to, position));
    if (early !== null) return early;
    const { changeCount } = store;
    // Once a record has changed, only the net effect must fit; see `commit`.
    const outcome = this.#records === undefined
      ? definition.apply(this.#state, it, this.#context)
      : store.withReserve(-Infinity, () => definition.apply(this.#state, it, this.#context));
    if (typeof outcome !== "number") this.#undo.length = first;
    else if (store.changeCount === changeCount) { for (const undo of this.#undo.slice(first)) undo.isChange = false; }
    if (name === null) return outcome;
    // The store has parsed the new value, and an undo parses the old one.
    collections.work.parse(it.key, store.read(name + catalogSuffix).value);
    collections.work.parse(it.key, this.#undo.at(-1)?.entry?.value ?? null);
    return collections.get(name) === undefined ? outcome : refused("reserved", position);
  }

  /** Checks the changed records and the quota, and updates the indexes. Returns null if it succeeds. */
  commit(): OperationFailure | null {
    const { store } = this.#state;
    const entries = this.#records && settle(this.#state, this.#records.values(), this.#context.clusterTimeMs);
    if (entries !== undefined) {
      if (!(entries instanceof EntryChanges)) return entries;
      if (entries.exceedsQuota(this.#bytesBefore)) return storeFull;
    }
    store.commit(this.#savepoint, this.#undo);
    entries?.apply();
    return null;
  }

  /** Undoes all writes. */
  rollBack(): void {
    this.#state.store.rollBack(this.#savepoint, this.#undo);
    for (const { key, lifetime } of this.#undo.reverse()) setLifetime(this.#state, key, lifetime);
  }

  /** Notes that a key is about to be written, and returns null. Returns an outcome if the write must not run. */
  #prepare({ kind, value }: Write, key: string, position: number): NumericOutcome | null {
    const owner = this.#state.store.collections.ownerOf(key);
    if (owner !== undefined && !isRecordOf(owner, key)) {
      return this.#indexWrites?.ignores(owner.name, key) ? 1 : refused("reserved", position);
    }
    // Only spaces could follow an object, and each append would parse the whole record.
    if (owner !== undefined && kind === "append") return refused("notAnObject", position);
    const { entry } = this.#remember(key);
    if (owner === undefined || kind === "expire" || kind === "persist") return null;
    this.#records ??= new Map();
    const after = value instanceof Utf8Text ? value.toString() : value;
    const known = this.#records.get(key);
    if (known !== undefined) Object.assign(known, { after, position });
    else this.#records.set(key, { name: owner.name, key, before: entry?.value ?? null, after, position });
    this.lastRecordPosition = position;
    return null;
  }

  #remember(key: string): Undo {
    const state = this.#state;
    const lifetime = lifetimeOf(state, key);
    const isExpired = hasRunOut(state, lifetime, this.#context.clusterTimeMs);
    const undo = { key, entry: state.store.entry(key), lifetime, isChange: true, isExpired };
    this.#undo.push(undo);
    return undo;
  }

  #putCatalog(name: string, it: Write, given: Catalog & { hasTwins: boolean }, position: number): NumericOutcome {
    const { store } = this.#state;
    const mismatch = it.version === undefined ? null : store.checkVersion(it.key, it.version);
    if (mismatch !== null) return mismatch;
    const client = this.#indexWrites?.maintains(name) ? this.#indexWrites : null;
    if (client?.refuses(given, store.collections.get(name)?.catalog)) return refused("reserved", position);
    const undos = [this.#remember(it.key), this.#remember(name + progressSuffix)];
    store.collections.work.parse(it.key, undos[0]?.entry?.value ?? null);
    const change = client === null ? "add" : "extend";
    const failure = declare(this.#state, name, given.indexes, change, this.#context.sequence, position);
    for (const undo of undos) undo.isChange = store.versionOf(undo.key) !== (undo.entry?.version ?? 0);
    return failure ?? store.versionOf(it.key);
  }
}
