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

/** Parsing counts at most this much. So the old and the new value of one record always fit, with all their entries. */
const maxParseWork = 0.25 * maxCommandWork;

/** The work of one command. */
export class Work {
  #units = 0;

  /** Begins a command. */
  reset(): void {
    this.#units = 0;
  }

  /** Whether the command must be refused. */
  get isExceeded(): boolean {
    return this.#units > maxCommandWork;
  }

  /** Whether a command that may end early should do so. */
  get isStepDone(): boolean {
    return this.#units >= thresholds.step;
  }

  /** Counts keys that are looked up, or visited in order. */
  visit(keys: number, order: "random" | "sorted" = "random"): void {
    this.#units += order === "random" ? 2 * keys : keys / 4;
  }

  /** Counts the write or deletion of a key, and the bytes of values that this may copy. */
  write(key: string, valueBytes = 0): void {
    this.#units += 4 + key.length / 64 + valueBytes / 512;
  }

  /** Counts computing a record's entries, and writing them. */
  index(indexes: readonly Indexer[], entries: readonly (readonly IndexEntry[])[]): void {
    // An index that cannot hold the record may take as long to find that out.
    if (entries.length < indexes.length) this.#units += maxRecordEntries;
    for (const [at, list] of entries.entries()) {
      this.#units += (indexes[at]?.paths.length ?? 0) / 16;
      for (const { key } of list) this.write(key);
    }
  }

  /** Counts formatting or loading a catalog. */
  catalog(text: string): void {
    this.#units += 16 + text.length / 16;
  }

  /** Counts parsing a value. The time depends mostly on how many objects, arrays, members and elements it has. */
  parse(value: Value | null): void {
    if (typeof value !== "string") return;
    let units = 1 + value.length / 128;
    for (let at = 0; at < value.length && units < maxParseWork; at++) {
      const unit = value.charCodeAt(at);
      // One of ",", ":", "[" and "{".
      if (unit === 0x2c || unit === 0x3a || unit === 0x5b || unit === 0x7b) units += 1 / 4;
    }
    this.#units += Math.min(units, maxParseWork);
  }
}
