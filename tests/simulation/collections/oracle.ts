/**
 * Checks a finished run against the states of the store (`states.ts`). Each change of the records must be exactly what
 * one call should have done at that moment. Each other outcome must fit a state that the store had during its call.
 *
 * @module
 */
import { isDeepStrictEqual } from "node:util";
import type { Counters } from "../reports/counters.ts";
import { type History, markKey, type Operation } from "./history.ts";
import { type Doc, duplicatesIn, isSameIndex, migrated, type Read, type Records, run, select } from "./records.ts";
import { demand, isBuilding, liveAt, type State, type States } from "./states.ts";

/** A command that has changed records, or committed a transaction. */
interface Change {
  readonly before: State;
  readonly after: State;
  readonly ids: readonly string[];
}

const mayCommitLater = ({ endedAt, error }: Operation): boolean =>
  endedAt === Infinity || error?.code === "unknown" || error?.code === "interrupted";

/** Throws a `Violation`, or returns the calls that have committed. Counts the situations that the run has reached. */
export function checkHistory(history: History, states: States, counters: Counters): ReadonlySet<Operation> {
  const oracle = new Oracle(history.operations, states, counters);
  for (const [at, after] of states.all.slice(1).entries()) {
    const before = { ...states.all[at]!, records: liveAt(states.all[at]!, after.clusterTimeMs) };
    const ids = [...new Set([...before.records.keys(), ...after.records.keys()])]
      .filter((id) => !isDeepStrictEqual(before.records.get(id), after.records.get(id)));
    oracle.explain({ before, after, ids });
  }
  for (const operation of history.operations.filter(({ endedAt }) => endedAt < Infinity)) oracle.check(operation);
  return new Set(oracle.changed.keys());
}

class Oracle {
  /** The ids that each call has changed. */
  readonly changed = new Map<Operation, string[]>();
  /** Holds "NAME ID" for each record that a migration has changed. */
  readonly #migrated = new Set<string>();
  /** A change goes to the fitting call whose chance ends first. */
  readonly #byDeadline: readonly Operation[];
  readonly #operations: readonly Operation[];
  readonly #states: States;
  readonly #counters: Counters;

  constructor(operations: readonly Operation[], states: States, counters: Counters) {
    const deadlineOf = (one: Operation): number => mayCommitLater(one) ? Number.MAX_SAFE_INTEGER : one.endedAt;
    this.#byDeadline = operations.toSorted((one, other) => deadlineOf(one) - deadlineOf(other));
    this.#operations = operations;
    this.#states = states;
    this.#counters = counters;
  }

  /** Finds the call that has made a change. */
  explain(change: Change): void {
    const { before, after, ids } = change;
    const mark = after.keys.get(markKey)!;
    const isMarked = mark.value !== "" && mark.version !== before.keys.get(markKey)?.version;
    if (!isMarked && ids.length === 0) return;
    const candidates = isMarked ? [this.#operations[Number(mark.value)]!] : this.#byDeadline;
    const operation = candidates.find((one) => (one.input.kind === "transact") === isMarked && this.#fits(one, change));
    if (operation === undefined) {
      const records = ids.map((id) => ({ before: before.records.get(id), after: after.records.get(id) }));
      const { input, result, error } = isMarked ? candidates[0]! : {} as Partial<Operation>;
      demand(false, "no call explains a commit", after.command, records, input, result, error?.code);
    }
    const { caller, input } = operation;
    this.changed.set(operation, [...this.changed.get(operation) ?? [], ...ids]);
    if (input.kind === "migrate") { for (const id of ids) this.#migrated.add(`${input.name} ${id}`); }

    // Any instance may have made the batch of a migration.
    const hasStored = input.kind !== "plain" && input.kind !== "migrate" && ids.some((id) => after.records.has(id));
    const lacks = caller.declared.filter((one) => !before.indexes.some((kept) => kept.kept && isSameIndex(kept, one)));
    demand(!hasStored || lacks.every(({ unique }) => !unique), "a write has ignored its own unique index", input);
    this.#count(operation, change);
  }

  #count({ input }: Operation, { before, after, ids }: Change): void {
    const counters = this.#counters;
    if (isBuilding(before)) counters.add("record written during a build");
    if (input.kind === "migrate") counters.add("records migrated");
    if (input.kind === "insertMany" && ids.length > 1) counters.add("records inserted in a batch");
    if (input.kind === "transact" && input.steps.some((one) => "query" in one)) {
      counters.add("transaction committed with a query");
    }
    if (before.indexes.length === 0) return;
    if (input.kind === "deletePrefix") counters.add("indexed records deleted by their prefix");
    if (input.kind === "plain") {
      counters.add(`indexed record ${after.command === "rename" ? "renamed" : "put plainly"}`);
    }
  }

  #fits(operation: Operation, { before, after, ids }: Change): boolean {
    const { input, startedAt, endedAt, result, error } = operation;
    if (startedAt > after.at) return false;
    if (input.kind === "migrate") {
      // It goes on after an unknown outcome, which may commit at any time.
      return ids.every((id) => {
        const old = before.records.get(id);
        const isFirst = old !== undefined && !this.#migrated.has(`${input.name} ${id}`);
        return isFirst && isDeepStrictEqual(after.records.get(id), migrated(old, input.name));
      });
    }
    const isOpen = mayCommitLater(operation);
    if (!isOpen && endedAt < after.at) return false;
    if (input.kind === "deletePrefix") {
      return after.command === input.kind && ids.every((id) => id.startsWith(input.prefix) && !after.records.has(id));
    }
    if (input.kind === "insertMany") {
      const batch = input.docs.slice(this.changed.get(operation)?.length ?? 0).slice(0, ids.length);
      const isInserted = (doc: Doc): boolean =>
        !before.records.has(doc.id) && isDeepStrictEqual(after.records.get(doc.id), doc);
      return batch.length === ids.length && batch.every(isInserted);
    }
    if (input.kind === "sync" || after.command === "deletePrefix" || this.changed.has(operation)) return false;
    if (!isOpen && error !== undefined) return false;
    const records = new Map(before.records);
    const results = input.steps.map((one) => run(records, one));
    const isResultRight = isOpen ? !results.includes("taken") : isDeepStrictEqual(results, result);
    return isResultRight && isDeepStrictEqual(records, after.records);
  }

  /** Checks the outcome of a call that has ended, after all changes are explained. */
  check(operation: Operation): void {
    const { caller, input, startedAt, endedAt, result, error } = operation;
    const possible = this.#states.between(startedAt, endedAt);
    const changed = this.changed.get(operation);
    if (error?.code === "unbuildable") {
      const index = caller.declared[Number(error.index)]!;
      const hasFailed = possible.some(({ failures }) => failures.some((failure) => isSameIndex(failure, index)));
      demand(hasFailed, 'a call was "unbuildable" without a failed build', index);
    }
    if (error?.code === "taken") {
      demand(mayBeTaken(operation, possible), 'a call was "taken" without a reason', input);
      if (error.index !== "id") this.#counters.add("duplicate refused");
    }
    if (error?.code === "unknown" && changed) this.#counters.add("record written although its answer was lost");
    if (input.kind === "insertMany") {
      const stored = error?.stored ?? result as number;
      const excess = (changed?.length ?? 0) - stored;
      const isRight = excess >= 0 && excess <= (error?.uncertain ?? 0) && (!!error || stored === input.docs.length);
      demand(isRight, "insertMany() has reported a wrong number", input, stored, changed);
    }
    if (error !== undefined) return;
    if (input.kind === "migrate") this.#checkMigrated(input.name, endedAt);
    if (input.kind === "deletePrefix") {
      const left = idsInAll(possible).filter((id) => id.startsWith(input.prefix));
      demand(left.length === 0, "deletePrefix() has left records", left);
    }
    if (input.kind === "pages") {
      checkPages(input.steps[0] as Read, result as Doc[][], possible);
      if ((result as Doc[][]).length > 1) this.#counters.add("records listed in several pages");
    } else if ("steps" in input && changed === undefined) {
      const isRight = possible.some((state) => isRightWithoutEffect(operation, state.records));
      demand(isRight, "a result fits no state, or a successful call has not committed", input, result);
    }
    if ("steps" in input && input.steps.every((one) => "query" in one)) {
      if (new Set(possible.map(({ records }) => records)).size > 1) this.#counters.add("query overlapped a write");
      const isFound = input.steps[0]!.kind === "getBy" && (result as unknown[])[0] !== null;
      if (isFound) this.#counters.add("record found by a unique value");
    }
  }

  #checkMigrated(name: string, endedAt: number): void {
    const { startedAt } = this.#operations.find(({ input }) => input.kind === "migrate" && input.name === name)!;
    const missed = idsInAll(this.#states.between(startedAt, endedAt)).filter((id) =>
      !this.#migrated.has(`${name} ${id}`)
    );
    demand(missed.length === 0, "a migration has missed records", name, missed);
  }
}

function idsInAll(states: readonly State[]): string[] {
  return [...states[0]!.records.keys()].filter((id) => states.every(({ records }) => records.has(id)));
}

function isRightWithoutEffect({ input, result }: Operation, before: Records): boolean {
  if (!("steps" in input)) return false;
  const [first] = input.steps;
  // A transaction that writes leaves its mark.
  if (input.kind === "transact" && !input.steps.every((one) => "query" in one)) return false;
  // Outside a transaction, an insert of the stored record succeeds.
  if (first?.kind === "insert") {
    const doc = { id: first.id, ...first.fields };
    return isDeepStrictEqual([before.get(first.id)], result) && isDeepStrictEqual([doc], result);
  }
  const records = new Map(before);
  return isDeepStrictEqual(input.steps.map((one) => run(records, one)), result) && isDeepStrictEqual(records, before);
}

/** A transaction reads the list of unique indexes apart from the records. */
function mayBeTaken({ caller, input, error }: Operation, possible: readonly State[]): boolean {
  const indexes = [...new Set([...caller.declared, ...possible.flatMap(({ indexes }) => indexes)])];
  const hasDuplicate = (records: Records, id: string): boolean =>
    indexes.some((index) => duplicatesIn(records, index).includes(id));
  return possible.some((state) => {
    const records = new Map(state.records);
    if (input.kind === "insertMany") {
      const { id, ...fields } = input.docs[error!.stored!]!;
      return run(records, { kind: "insert", id, fields }) === "taken" || hasDuplicate(records, id);
    }
    // A migration changes no indexed field, but an index that is building may have duplicates.
    if (!("steps" in input)) return [...records.keys()].some((id) => hasDuplicate(records, id));
    return input.steps.some((one) =>
      !("query" in one) && (run(records, one) === "taken" || hasDuplicate(records, String(one.fields.to ?? one.id)))
    );
  });
}

/** Each page is a slice of the answer in one state. A record that keeps its place is on exactly one page. */
function checkPages(read: Read, pages: readonly Doc[][], possible: readonly State[]): void {
  const answers = possible.map(({ records }) => select(records.values(), read.index?.fields ?? [], read.query));
  for (const [at, page] of pages.entries()) {
    const isSlice = answers.some((rows) => {
      const start = at === 0 ? 0 : rows.findIndex(({ doc }) => doc.id === page[0]?.id);
      const end = at === pages.length - 1 && start >= 0 ? undefined : start + page.length;
      return isDeepStrictEqual(rows.slice(start, end).map(({ doc }) => doc), page);
    });
    demand(isSlice && page.length <= read.query.limit!, "a page fits no state", read, page);
  }
  for (const { place, doc: { id } } of answers[0]!) {
    if (!answers.every((rows) => rows.some((row) => isDeepStrictEqual(row.place, place)))) continue;
    const times = pages.flat().filter((doc) => doc.id === id).length;
    demand(times === 1, "a list misses or repeats a record", read, id, pages);
  }
}
