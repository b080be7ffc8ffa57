/**
 * Checks a finished run: the store after each commit (`states.ts`), and the outcome of each call against the states
 * that the store may have had while it ran.
 *
 * @module
 */
import { isDeepStrictEqual } from "node:util";
import type { Counters } from "../reports/counters.ts";
import type { Change, History, Operation, Read } from "./history.ts";
import { apply, type Doc, duplicatesIn, isSameIndex, type Row, select } from "./records.ts";
import { demand, type State, States } from "./states.ts";

/** Throws a `Violation`, or returns the calls that have committed. Counts the situations that the run has reached. */
export function checkHistory(history: History, journal: string, counters: Counters): ReadonlySet<Operation> {
  const states = new States(history.committed(journal), counters);
  for (const operation of history.operations) {
    const { input, error, startedAt, endedAt } = operation;
    if (endedAt === Infinity) continue;
    if (error?.code === "unbuildable") checkUnbuildable(operation, states, counters);
    const possible = states.between(startedAt, endedAt);
    if ("writes" in input) checkChange(operation, input, states.results.get(operation), possible, counters);
    if ("query" in input && error === undefined) checkRead(input, operation.result, possible, counters);
  }
  return new Set(states.results.keys());
}

/** An instance repeats the error of an earlier build for a while. */
function checkUnbuildable({ caller, error, endedAt }: Operation, states: States, counters: Counters): void {
  const index = caller.declared[Number(error!.index)]!;
  const hasReason = states.between(caller.startedAt, endedAt).some(({ records }) =>
    duplicatesIn(records, index).length
  );
  demand(hasReason, "a build has failed without a duplicate", index);
  counters.add("build failed on a duplicate");
}

/** `expected` is undefined if the call has not committed. */
function checkChange(
  { result, error }: Operation,
  change: Change,
  expected: unknown[] | undefined,
  possible: readonly State[],
  counters: Counters,
): void {
  if (error?.code === "unknown") {
    counters.add(
      expected ? "record written although its answer was lost" : "record not written after an unknown outcome",
    );
  } else if (error !== undefined) {
    demand(expected === undefined, "a failed call has committed", change, error.code);
    if (error.code !== "taken") return;
    demand(possible.some((state) => isTaken(change, state)), 'a call was "taken" without a reason', change);
    if (error.index !== "id") counters.add("duplicate refused");
  } else if (expected !== undefined) {
    demand(isDeepStrictEqual(result, expected), "a write has a wrong result", change, { result, expected });
  } else {
    const isRight = (state: State): boolean => isDeepStrictEqual(result, resultsWithoutEffect(change, state));
    demand(possible.some(isRight), "a successful call has not committed", change, result);
    if (change.writes[0]!.kind === "insert") counters.add("insert repeated");
  }
}

/** Returns what a call returns if it has nothing to write; otherwise null. */
function resultsWithoutEffect(change: Change, state: State): unknown[] | null {
  const repeated = repeatedRecord(change, state);
  if (repeated !== null) return [repeated];
  const records = new Map(state.records);
  const results = change.writes.map((write) => apply(records, write));
  return results.some(Boolean) ? null : results;
}

/** Outside a transaction, an insert of the stored record succeeds. */
function repeatedRecord({ kind, writes }: Change, { records }: State): Doc | null {
  const { kind: writeKind, id, fields } = writes[0]!;
  const doc = { id, ...fields };
  return kind === "write" && writeKind === "insert" && isDeepStrictEqual(records.get(id), doc) ? doc : null;
}

function isTaken(change: Change, state: State): boolean {
  if (repeatedRecord(change, state) !== null) return false;
  const records = new Map(state.records);
  return change.writes.some((write) =>
    apply(records, write) === "taken" || state.indexes.some((index) => duplicatesIn(records, index).includes(write.id))
  );
}

function checkRead(read: Read, result: unknown, possible: readonly State[], counters: Counters): void {
  const { kind, index, query } = read;
  const versions = [...new Set(possible.map(({ records }) => records))];
  const answers = versions.map((records) => select(records.values(), index?.fields ?? [], query));
  if (kind === "list") checkPages(read, result as Doc[][], answers);
  else {
    const answerOf = (rows: Row[]): unknown => kind === "count" ? rows.length : rows[0]?.doc ?? null;
    demand(answers.some((rows) => isDeepStrictEqual(answerOf(rows), result)), `${kind}() is wrong`, read, result);
  }

  const tagOf = ({ indexes }: State): string | undefined =>
    indexes.find((one) => one.ready && index !== null && isSameIndex(one, index))?.tag;
  const firstTag = tagOf(possible[0]!);
  if (firstTag && firstTag !== tagOf(possible.at(-1)!)) counters.add("query overlapped the drop of its index");
  if (versions.length > 1) counters.add("query overlapped a write");
  if (kind === "getBy" && result !== null) counters.add("record found by a unique value");
  if (kind === "list" && (result as Doc[][]).length > 1) counters.add("records listed in several pages");
}

/** Invariant 5. If the records have not changed meanwhile, it allows only one result. */
function checkPages(read: Read, pages: readonly Doc[][], answers: readonly Row[][]): void {
  const idsOf = (docs: readonly Doc[]): string[] => docs.map(({ id }) => id);
  const found = pages.flat();
  for (const docs of answers.length === 1 ? [found] : pages) {
    const sorted = select(docs, read.index?.fields ?? [], read.query).map(({ doc }) => doc);
    demand(isDeepStrictEqual(docs, sorted), "a page is out of order, or outside its query", read, docs);
    demand(new Set(idsOf(docs)).size === docs.length, "a page repeats a record", read, idsOf(docs));
  }
  for (const doc of found) {
    const hasMatched = answers.some((rows) => rows.some((row) => isDeepStrictEqual(row.doc, doc)));
    demand(hasMatched, "a list has a record that did not exist", read, doc);
  }
  for (const { doc: { id }, place } of answers[0]!) {
    // Across pages, only a record that keeps its place is sure to be seen.
    const stays = (row: Row): boolean =>
      row.doc.id === id && (pages.length === 1 || isDeepStrictEqual(row.place, place));
    if (!answers.every((rows) => rows.some(stays))) continue;
    const times = found.filter((doc) => doc.id === id).length;
    demand(times === 1, "a list misses or repeats a record", read, id, pages.map(idsOf));
  }
}
