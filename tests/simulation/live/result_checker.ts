/**
 * Checks the results of one reader against the states that the log has produced.
 *
 * @module
 */
import { isDeepStrictEqual } from "node:util";
import { Violation } from "../checks/violation.ts";
import { recordPrefix } from "../collections/history.ts";
import type { Doc, Fields } from "../collections/records.ts";
import type { State, States } from "../collections/states.ts";
import type { Counters } from "../reports/counters.ts";
import { type LiveCase, pageOf } from "./queries.ts";

/** Create it just before the reader's first call. */
export class ResultChecker {
  readonly #case: LiveCase;
  readonly #states: States;
  readonly #counters: Counters;
  /** The earliest state that the next result may show. The first has all that was committed before the reader began. */
  #at: number;
  #last: readonly Fields[] | null = null;

  constructor(liveCase: LiveCase, states: States, counters: Counters) {
    this.#case = liveCase;
    this.#states = states;
    this.#counters = counters;
    this.#at = states.all.length - 1;
  }

  /** Whether the last result shows the last state. */
  get isCurrent(): boolean {
    return isDeepStrictEqual(this.#last, this.#pageAt(this.#states.all.length - 1));
  }

  /** A state follows a whole command, so half a transaction fits none. */
  check(records: readonly Fields[]): void {
    if (isDeepStrictEqual(records, this.#last)) throw this.violation("has repeated a result");
    const { all } = this.#states;
    const at = all.findIndex((_, at) => at >= this.#at && this.#fits(records, at));
    const last = this.#last;
    this.#last = structuredClone(records);
    if (at < 0) {
      const isOld = all.some((_, at) => this.#fits(records, at));
      throw this.violation(isOld ? "has shown an outdated result" : "has shown a result that fits no index");
    }
    if (last !== null) this.#count(last, at);
    this.#at = at;
  }

  violation(problem: string): Violation {
    const details = JSON.stringify({ query: this.#case.query, result: this.#last });
    return new Violation("collections", `a live query ${problem}: ${details}`);
  }

  /** Between the end of its TTL and its deletion, a record is hidden from a read, but not yet from a watch. */
  #fits(records: readonly Fields[], at: number): boolean {
    const { all } = this.#states;
    const stored = storedIn(all[at]!);
    const untilMs = all[at + 1]?.clusterTimeMs ?? Number.MAX_VALUE;
    const times = [-Infinity, ...stored.map(({ expiryMs }) => expiryMs).filter((timeMs) => timeMs <= untilMs)];
    return times.some((timeMs) => {
      const docs = stored.filter(({ expiryMs }) => expiryMs > timeMs).map(({ doc }) => doc);
      return isDeepStrictEqual(records, pageOf(this.#case, docs));
    });
  }

  #pageAt(at: number): Fields[] {
    return pageOf(this.#case, [...this.#states.all[at]!.records.values()]);
  }

  #count(last: readonly Fields[], at: number): void {
    const counters = this.#counters;
    const { records } = this.#states.all[at]!;
    const shown = this.#last!.map(({ id }) => id as string);
    const { keys } = this.#states.all[this.#at]!;
    const hasExpired = (id: string): boolean =>
      !shown.includes(id) && (keys.get(recordPrefix + id)?.expiryMs ?? Infinity) <= this.#states.last.clusterTimeMs;
    counters.add("live result changed");
    if (last.some(({ id }) => hasExpired(id as string))) counters.add("live result lost an expired record");
    if (at === this.#at) return;
    if (!isDeepStrictEqual(last, this.#pageAt(at - 1))) return counters.add("live reader skipped a result");
    const before = this.#states.all[at - 1]!.records;
    const written = shown.filter((id) => !isDeepStrictEqual(records.get(id), before.get(id)));
    if (written.length > 1) counters.add("live result changed by a transaction of several records");
  }
}

function storedIn({ keys }: State): { readonly doc: Doc; readonly expiryMs: number }[] {
  return [...keys].filter(([key]) => key.startsWith(recordPrefix)).map(([key, { value, expiryMs }]) => (
    { doc: { ...JSON.parse(value), id: key.slice(recordPrefix.length) }, expiryMs }
  ));
}
