/**
 * Measures the work of a command, so that no log entry stalls a node. The measure depends only on replicated content,
 * and decides outcomes: changing a number requires a new cluster version. A unit is at most about a microsecond;
 * `tests/bench/costliest_entries.ts` shows that.
 *
 * @module
 */
import type { IndexEntry, Indexer } from "./index_keys.ts";
import { maxCommandWork, maxRecordEntries } from "../../limits.ts";
import type { Value } from "../../values.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";

const thresholds = defineThresholds("kvWork", {
  /** A step of a build, an expiry or a prefix deletion ends after this much work. This affects replicated state. */
  step: { normal: 15_000, tiny: 1 },
});

/** A command's first record counts at most this much, so that no write of one record is refused. */
const maxFirstRecordWork = 0.9 * maxCommandWork;

const structuralMarks = [",", ":", "[", "{"];

/** The work of one command. */
export class Work {
  #units = 0;
  /** The key of the command's first record, and how many of the units are for it. */
  #firstKey: string | null = null;
  #firstUnits = 0;

  /** Begins a command. */
  reset(): void {
    this.#units = 0;
    this.#firstKey = null;
    this.#firstUnits = 0;
  }

  /** Whether the command must be refused. */
  get isExceeded(): boolean {
    return this.#units - Math.max(0, this.#firstUnits - maxFirstRecordWork) > maxCommandWork;
  }

  /** Whether a command that may end early should do so. */
  get isStepDone(): boolean {
    return this.#units >= thresholds.step;
  }

  /** Counts keys that are looked up, or visited in order. */
  visit(keys: number, order: "random" | "sorted" = "random"): void {
    this.#units += order === "random" ? 2 * keys : keys / 4;
  }

  /** Counts the write or deletion of a key, and the bytes of a value that this may copy. */
  write(key: string, valueBytes = 0): void {
    this.#units += 4 + key.length / 64 + valueBytes / 4096;
  }

  /** Counts formatting or loading a catalog. */
  catalog(text: string): void {
    this.#units += 16 + text.length / 16;
  }

  /** Counts parsing a key's value. The time depends mostly on how many objects, arrays, members and elements it has. */
  parse(key: string, value: Value | null): void {
    if (typeof value !== "string") return;
    let marks = 0;
    for (const mark of structuralMarks) {
      for (let at = value.indexOf(mark); at >= 0; at = value.indexOf(mark, at + 1)) marks++;
    }
    this.#addFor(key, 1 + value.length / 128 + marks / 4);
  }

  /** Counts computing a record's entries. */
  index(key: string, indexes: readonly Indexer[], entries: readonly (readonly IndexEntry[])[]): void {
    // An index that cannot hold the record may take as long to find that out.
    let units = entries.length < indexes.length ? maxRecordEntries : 0;
    for (let at = 0; at < entries.length; at++) {
      units += (indexes[at] as Indexer).paths.length / 16;
      for (const entry of entries[at] as IndexEntry[]) units += 0.5 + entry.key.length / 96;
    }
    this.#addFor(key, units);
  }

  /** Counts writing or deleting a record's entries. Most updates leave most entries as they are. */
  changeEntries(key: string, entries: readonly IndexEntry[]): void {
    for (const entry of entries) this.#addFor(key, 3 + entry.key.length / 96);
  }

  #addFor(key: string, units: number): void {
    this.#units += units;
    this.#firstKey ??= key;
    if (key === this.#firstKey) this.#firstUnits += units;
  }
}
