/**
 * The course numbers only commands, starting at 1. Balsa's log also holds a no-op for each term (thesis section 6.4),
 * so this module maps a node's log indexes to the course's indexes.
 *
 * @module
 */
import type { Entry, EntryId, LogIndex, Term } from "../../../raft/core/types.ts";
import type { Storage, WriteBatch } from "../../../raft/storage/storage.ts";

/** The course's index of a command: its position among the commands. */
export type CommandIndex = number;

interface Slot {
  readonly term: Term;
  readonly isCommand: boolean;
}

/** Tracks enough of one node's log to number its commands. */
export class IndexMap {
  /**
   * The entries that the node has written, by log index. Entries that precede the last installed or recovered snapshot
   * are missing.
   */
  readonly #slots: Slot[] = [];
  /** Maps each applied or restored log index to the number of commands up to that index. */
  readonly #applied = new Map<LogIndex, CommandIndex>([[0, 0]]);

  /** Starts with the entries that the node recovered from disk. */
  constructor(entries: readonly Entry[]) {
    this.#add(entries);
  }

  /** Records a write. */
  wrote(batch: WriteBatch): void {
    // An installed snapshot replaces the earlier entries. Commands can be numbered again once the state machine has
    // restored the snapshot, and `applied` has recorded how many commands the snapshot contains.
    if (batch.logStart !== null) this.#slots.length = 0;
    this.#add(batch.entries);
  }

  /** Records that the node has applied the log up to `index`, and that this prefix contains `commands` commands. */
  applied(index: LogIndex, commands: CommandIndex): void {
    this.#applied.set(index, commands);
  }

  /**
   * Returns the course's index of a command that this node accepted as leader, or null if the index is not known yet.
   */
  commandIndex(entry: EntryId): CommandIndex | null {
    // The entry may not be written yet. But every entry that a leader appends after its initial no-op is a command. So
    // once an entry of this term is written, all unwritten entries up to `entry` can be counted as commands.
    const written = Math.min(entry.index, this.#slots.length - 1);
    if (written < entry.index && this.#slots[written]?.term !== entry.term) return null;
    let commands = entry.index - written;
    for (let index = written; index >= 0; index--) {
      const known = this.#applied.get(index);
      if (known !== undefined) return known + commands;
      const slot = this.#slots[index];
      if (slot === undefined) return null;
      if (slot.isCommand) commands++;
    }
    return null;
  }

  #add(entries: readonly Entry[]): void {
    const first = entries[0];
    if (first === undefined) return;
    this.#slots.length = first.index;
    for (const entry of entries) this.#slots.push({ term: entry.term, isCommand: entry.kind === "command" });
  }
}

/** Wraps a storage so that an {@link IndexMap} sees its writes. */
export function watchStorage(storage: Storage, map: IndexMap): Storage {
  return {
    get initial() {
      return storage.initial;
    },
    write(batch) {
      map.wrote(batch);
      return storage.write(batch);
    },
    saveSnapshot: (snapshot, chunks) => storage.saveSnapshot(snapshot, chunks),
    readSnapshot: () => storage.readSnapshot(),
    readSnapshotChunk: (snapshot, offset, maxBytes) => storage.readSnapshotChunk(snapshot, offset, maxBytes),
    receiveSnapshotChunk: (snapshot, offset, data, checksum, done, transfer) =>
      storage.receiveSnapshotChunk(snapshot, offset, data, checksum, done, transfer),
    status: () => storage.status(),
    logBytesThrough: (index) => storage.logBytesThrough(index),
    [Symbol.asyncDispose]: () => storage[Symbol.asyncDispose](),
  };
}
