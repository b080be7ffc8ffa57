/**
 * Watches the real machines, and keeps the collection's state after each command that has changed it. A machine applies
 * only committed commands, so the first one to apply a command dates it. Every other replica must reach the same keys.
 *
 * @module
 */
import { KvMachine } from "../../../kv/machine/machine.ts";
import { type Operation as Command, operations } from "../../../kv/operations/mod.ts";
import { valueOf } from "../../../kv/state/entry.ts";
import { endOfPrefix } from "../../../kv/values.ts";
import type { CommandContext } from "../../../raft/rsm/service/served_machine.ts";
import { Violation } from "../checks/violation.ts";
import type { Counters } from "../reports/counters.ts";
import { collectionName, type History, markKey, recordPrefix } from "./history.ts";
import { type Definition, type Doc, duplicatesIn, isSameIndex, type Records, select } from "./records.ts";

type Index = Definition & { readonly tag: string; readonly kept?: true };
type Keys = ReadonlyMap<string, { readonly value: string; readonly version: number; readonly expiryMs: number }>;

/** The collection after a command. */
export interface State {
  /** When the command was first applied, in the time of the history. */
  readonly at: number;
  readonly clusterTimeMs: number;
  readonly command: Command["kind"] | null;
  readonly keys: Keys;
  /** Without the expired ones. */
  readonly records: Records;
  readonly indexes: readonly Index[];
  readonly failures: readonly Definition[];
}

const entryPrefix = `${collectionName}@i/`;

/** Throws unless the condition holds. `details` become JSON. */
export function demand(condition: boolean, problem: string, ...details: unknown[]): asserts condition {
  if (!condition) throw new Violation("collections", `${problem}: ${JSON.stringify(details)}`);
}

export const isBuilding = ({ indexes }: State): boolean => indexes.some(({ kept }) => !kept);

/** Whether the store has neither an index to build, nor entries of a withdrawn one. */
export function isSettled(state: State): boolean {
  const isStray = (key: string): boolean =>
    key.startsWith(entryPrefix) && !state.indexes.some(({ tag }) => key.startsWith(`${entryPrefix}${tag}/`));
  return !isBuilding(state) && ![...state.keys.keys()].some(isStray);
}

/** Returns the records of a state that are still live at a later cluster time. */
export function liveAt({ records, keys }: Pick<State, "records" | "keys">, timeMs: number): Records {
  const live = [...records].filter(([id]) => keys.get(recordPrefix + id)!.expiryMs > timeMs);
  return live.length === records.size ? records : new Map(live);
}

export class States {
  readonly all: State[] = [
    { at: 0, clusterTimeMs: 0, command: null, keys: new Map(), records: new Map(), indexes: [], failures: [] },
  ];
  readonly #history: History;
  readonly #counters: Counters;
  /** The keys after each command, by its sequence number and time. */
  readonly #texts = new Map<string, string>();
  readonly #machines = new WeakSet<KvMachine>();
  #lastText = "";
  /** It changes when the shard moves. */
  #offsetMs = 0;
  #nextBuild = Promise.withResolvers<Definition>();

  constructor(history: History, counters: Counters) {
    this.#history = history;
    this.#counters = counters;
  }

  get last(): State {
    return this.all.at(-1)!;
  }

  /** Resolves with an index after the next command that leaves it unfinished. */
  nextBuild(): Promise<Definition> {
    return this.#nextBuild.promise;
  }

  /** Watches all machines until the result is disposed of. */
  watch(fail: (error: unknown) => void): Disposable {
    const { apply } = KvMachine.prototype;
    const applied = this.#applied.bind(this);
    KvMachine.prototype.apply = function (command, context) {
      const outcome = apply.call(this, command, context);
      try {
        applied(this, command, context);
      } catch (error) {
        fail(error);
      }
      return outcome;
    };
    return { [Symbol.dispose]: () => void (KvMachine.prototype.apply = apply) };
  }

  /** Returns the states that the store has had between two times. A read may see an expiry before any command does. */
  between(startedAt: number, endedAt: number): State[] {
    const { all } = this;
    const first = all.findLastIndex(({ at }) => at < startedAt);
    return all.slice(first, all.findLastIndex(({ at }) => at < endedAt) + 1).flatMap((state, offset) => {
      const untilMs = all[first + offset + 1]?.clusterTimeMs ?? Infinity;
      const expiries = [...state.records.keys()].map((id) => state.keys.get(recordPrefix + id)!.expiryMs);
      const due = expiries.filter((timeMs) => timeMs < Infinity && timeMs <= untilMs).sort((one, other) => one - other);
      return [state, ...due.map((timeMs) => ({ ...state, records: liveAt(state, timeMs) }))];
    });
  }

  #applied(machine: KvMachine, command: Command, { sequence, clusterTimeMs }: CommandContext): void {
    const { store, expiries } = machine.state;
    // The controller and the other shard lack this key.
    if (store.versionOf(markKey) === 0) return;
    const named = operations.keysOf(command);
    if (named.length > 0 && !named.some((key) => key.startsWith(collectionName))) return;
    const keys = new Map<string, NonNullable<ReturnType<Keys["get"]>>>();
    let text = "";
    for (const [key, entry] of store.entries.range(collectionName, endOfPrefix(collectionName))) {
      const value = String(valueOf(entry));
      const expiryMs = expiries.expiryOf(key) || Infinity;
      keys.set(key, { value, version: entry.version, expiryMs });
      text += `${key} ${entry.version} ${expiryMs < Infinity && expiryMs} ${expiryMs > clusterTimeMs} ${value}\n`;
    }
    const isRestored = !this.#machines.has(machine) && keys.has(`${collectionName}@meta/progress`);
    if (isRestored) this.#counters.add("build continued from a snapshot");
    this.#machines.add(machine);

    const known = this.#texts.get(`${sequence} ${clusterTimeMs}`);
    if (known !== undefined) return demand(known === text, "replicas differ", command.kind, known, text);
    const before = this.last;
    if (machine.placement.offsetMs !== this.#offsetMs && isBuilding(before)) {
      this.#counters.add("shard moved during a build");
    }
    this.#offsetMs = machine.placement.offsetMs;
    if (text !== this.#lastText) {
      this.#lastText = text;
      this.#add(before, command, stateOf(keys, command, clusterTimeMs, this.#history.now()));
    }
    this.#texts.set(`${sequence} ${clusterTimeMs}`, this.#lastText);
  }

  #add(before: State, command: Command, after: State): void {
    this.all.push(after);
    checkEntries(after);
    const isPrune = command.kind === "declareIndexes" && command.change === "prune";
    for (const old of before.indexes.filter(({ kept }) => kept)) {
      if (after.indexes.some(({ tag, kept }) => kept && tag === old.tag)) continue;
      demand(isPrune, "a kept index was dropped without a prune", old);
      this.#counters.add("index pruned");
    }
    for (const failure of after.failures.filter((one) => !before.failures.some((old) => isSameIndex(old, one)))) {
      demand(duplicatesIn(after.records, failure).length > 0, "a build has failed without a duplicate", failure);
      this.#counters.add("build failed on a duplicate");
    }
    const hasExpired = liveAt(before, after.clusterTimeMs) !== before.records;
    if (hasExpired && after.indexes.length > 0) this.#counters.add("indexed record expired");
    const building = after.indexes.find(({ kept }) => !kept);
    if (building === undefined) return;
    this.#nextBuild.resolve(building);
    this.#nextBuild = Promise.withResolvers();
  }
}

function stateOf(keys: Keys, { kind }: Command, clusterTimeMs: number, at: number): State {
  const records = new Map<string, Doc>();
  for (const [key, { value, expiryMs }] of keys) {
    if (!key.startsWith(recordPrefix) || expiryMs <= clusterTimeMs) continue;
    const doc = { ...JSON.parse(value), id: key.slice(recordPrefix.length) };
    demand(("ttlMs" in doc) === (expiryMs < Infinity), "a record has lost or gained a TTL", doc);
    records.set(doc.id, doc);
  }
  const { indexes = [], failures = [] } = JSON.parse(keys.get(`${collectionName}@meta/catalog`)?.value ?? "{}");
  return { at, clusterTimeMs, command: kind, keys, records, indexes, failures };
}

/** Invariant 4 of `kv/state/collections/mod.ts`. */
function checkEntries({ command, keys, records, indexes }: State): void {
  for (const index of indexes.filter(({ kept }) => kept)) {
    const duplicates = duplicatesIn(records, index);
    demand(duplicates.length === 0, "a kept unique index has duplicates", command, index, duplicates);
    const prefix = `${entryPrefix}${index.tag}/`;
    const isExpired = (id: string): boolean => keys.has(recordPrefix + id) && !records.has(id);
    const found = [...keys].flatMap(([key, { value }]) => key.startsWith(prefix) && !isExpired(value) ? [value] : []);
    const expected = select(records.values(), index.fields).map(({ doc }) => doc.id);
    demand(String(found) === String(expected), "a kept index has wrong entries", command, index, { found, expected });
  }
}
