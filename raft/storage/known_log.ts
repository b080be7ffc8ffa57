/**
 * A damaged log has holes: ranges that cannot be read. This module compares the damaged log with other logs to
 * determine which entries were in the holes.
 *
 * This relies on two properties of Raft. First, two logs that contain an entry with the same index and term are
 * identical up to that entry (*Log Matching*, section 5.3 of the paper). Second, all entries of one term come from the
 * log of that term's leader, and a leader only appends to its log.
 *
 * Suppose that log A has an entry at index i, log B has an entry at index j, and both entries have the same term. Then
 * A matches the log of that term's leader up to i, and B matches it up to j. It follows that *A and B are identical up
 * to min(i, j)*. {@link agreement} implements this rule. The rule holds for any two logs that ever existed, whether
 * they belong to two nodes or to one node at different times.
 *
 * An index and a term identify one entry across the whole cluster, forever. So once the term at an index is known, the
 * entry can be fetched from any member that has an entry with that index and term.
 *
 * @module
 */
import { invariant } from "../core/invariant.ts";
import type { Entry, EntryId, LogIndex, Term } from "../core/types.ts";
import { CborReader } from "../common/encoding/cbor_reader.ts";
import { CborWriter } from "../common/encoding/cbor_writer.ts";
import { readEntry, writeEntry } from "../common/encoding/entry_codec.ts";

/** Indexes and terms of some entries of one log. */
type LogTerms = ReadonlyMap<LogIndex, Term>;

/** Consecutive entries of one term. */
export interface TermRun {
  /** The term of the entries. */
  readonly term: Term;
  /** Index of the first entry. */
  readonly first: LogIndex;
  /** Index of the last entry. It is at least `first`. */
  readonly last: LogIndex;
}

/** Groups consecutive entries of the same term into runs, in ascending order. */
export function runsOf(terms: LogTerms): TermRun[] {
  const runs: TermRun[] = [];
  for (const index of Float64Array.from(terms.keys()).sort()) {
    const term = terms.get(index) ?? 0;
    const run = runs.at(-1);
    if (run !== undefined && run.term === term && run.last === index - 1) {
      runs[runs.length - 1] = { ...run, last: index };
    } else runs.push({ term, first: index, last: index });
  }
  return runs;
}

/**
 * Returns the highest index up to which two logs are certainly equal, or 0 if they are not known to share any entry.
 */
export function agreement(one: readonly TermRun[], other: readonly TermRun[]): LogIndex {
  const lastOf = new Map<Term, LogIndex>();
  for (const { term, last } of one) lastOf.set(term, Math.max(last, lastOf.get(term) ?? 0));
  let agreed = 0;
  for (const { term, last } of other) agreed = Math.max(agreed, Math.min(last, lastOf.get(term) ?? 0));
  return agreed;
}

/** What is known for certain about one log: the terms of some of its entries, by index. */
export class KnownLog {
  readonly #terms = new Map<LogIndex, Term>();
  /**
   * The runs that extend past the `limit` passed to {@link of}. They are only used to determine where this log agrees
   * with other logs.
   */
  #beyond: readonly TermRun[] = [];
  #runs: readonly TermRun[] | null = null;
  /** No index in `#terms` is higher. It spares a scan for each batch that only appends. */
  #maxIndex: LogIndex = 0;

  /**
   * Creates a log from runs. Entries after index `limit` are left out of {@link terms} and {@link runs}, but still help
   * to determine where this log agrees with other logs.
   */
  static of(runs: readonly TermRun[], limit: LogIndex): KnownLog {
    const log = new KnownLog();
    log.#maxIndex = limit;
    log.#beyond = runs.filter(({ last }) => last > limit);
    for (const { term, first, last } of runs) {
      for (let index = first; index <= Math.min(last, limit); index++) log.#terms.set(index, term);
    }
    return log;
  }

  /** Known terms by index. */
  get terms(): LogTerms {
    return this.#terms;
  }

  /** The known terms as runs, ascending. */
  get runs(): readonly TermRun[] {
    this.#runs ??= runsOf(this.#terms);
    return this.#runs;
  }

  /** Adds the term of an entry. */
  addTerm({ index, term }: EntryId): void {
    if (index === 0) return;
    const known = this.#terms.get(index);
    invariant(
      known === undefined || known === term,
      () => `entry ${index} has both term ${known} and term ${term}`,
    );
    this.#terms.set(index, term);
    this.#maxIndex = Math.max(this.#maxIndex, index);
    this.#runs = null;
  }

  /** Drops all entries from `index` on. */
  truncateFrom(index: LogIndex): void {
    if (index > this.#maxIndex) return;
    this.#maxIndex = index - 1;
    for (const known of [...this.#terms.keys()]) if (known >= index) this.#terms.delete(known);
    this.#runs = null;
  }

  /**
   * Copies terms from another log, up to the highest index at which the two logs agree. Returns whether any term was
   * added. If the other log contradicts a known term, that log violates Raft's invariants and is ignored entirely.
   */
  learn(other: KnownLog): boolean {
    const agreed = agreement([...this.runs, ...this.#beyond], [...other.runs, ...other.#beyond]);
    const added: EntryId[] = [];
    for (const { term, first, last } of other.runs) {
      for (let index = first; index <= Math.min(last, agreed); index++) {
        const known = this.#terms.get(index);
        if (known !== undefined && known !== term) return false;
        if (known === undefined) added.push({ index, term });
      }
    }
    for (const id of added) this.addTerm(id);
    return this.#fill() || added.length > 0;
  }

  /** Fills gaps between two entries of one term: terms never decrease, so the entries in between have that term too. */
  #fill(): boolean {
    const before = this.#terms.size;
    const { runs } = this;
    for (const [slot, { term, last }] of runs.entries()) {
      const next = runs[slot + 1];
      if (next === undefined || next.term !== term) continue;
      for (let index = last + 1; index < next.first; index++) this.addTerm({ index, term });
    }
    return this.#terms.size > before;
  }
}

/** Propagates terms between logs until no log changes any more. */
export function propagateTerms(logs: readonly KnownLog[]): void {
  let hasChanged: boolean;
  do {
    hasChanged = false;
    for (const one of logs) {
      for (const other of logs) if (one !== other && one.learn(other)) hasChanged = true;
    }
  } while (hasChanged);
}

/** An {@link EntryPool} begins a new page once the last one has this many bytes. */
const pageBytes = 1024 * 1024;

/**
 * A collection of intact entries, which may come from different logs. Entries are looked up by index and term. They
 * stay encoded, because the objects of a long log would not fit into the heap that was enough to write it.
 */
export class EntryPool {
  readonly #fullPages: Uint8Array[] = [];
  #lastPage = new CborWriter();
  /** Where each entry begins, by term and index: the page's number times `pageBytes`, plus the offset. */
  readonly #places = new Map<Term, Map<LogIndex, number>>();

  /** Adds an entry. */
  add(entry: Entry): void {
    const places = this.#places.get(entry.term) ?? new Map<LogIndex, number>();
    if (places.has(entry.index)) return;
    this.#places.set(entry.term, places);
    places.set(entry.index, this.#fullPages.length * pageBytes + this.#lastPage.length);
    writeEntry(this.#lastPage, entry);
    if (this.#lastPage.length < pageBytes) return;
    this.#fullPages.push(this.#lastPage.view());
    this.#lastPage = new CborWriter();
  }

  /** Returns the entry of this index and term, if the pool has it. */
  find({ index, term }: EntryId): Entry | undefined {
    const place = this.#places.get(term)?.get(index);
    if (place === undefined) return undefined;
    const page = this.#fullPages[Math.floor(place / pageBytes)] ?? this.#lastPage.view();
    return readEntry(new CborReader(page.subarray(place % pageBytes)));
  }

  /** The entries in the pool as runs, grouped by term. */
  get runs(): TermRun[] {
    return [...this.#places].flatMap(([term, places]) => runsOf(new Map(places.keys().map((index) => [index, term]))));
  }
}
