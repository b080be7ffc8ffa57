/**
 * Checks State Machine Safety (paper section 5.4.3): all servers, across restarts, must apply the same entry at each
 * index.
 *
 * @module
 */
import type { EntryId } from "../../../raft/core/types.ts";
import { LabFailure } from "./world.ts";

/** The command as a string, or null if the entry has no command. */
export type AppliedValue = string | null;

/** Observes the entries that servers apply. */
export interface AppliedObserver {
  /** Called when `server` applies an entry. */
  apply(server: string, entry: EntryId, value: AppliedValue): void;
  /** Called when `server` restores a snapshot that contains these commands. */
  restore(server: string, last: EntryId, commands: readonly string[]): void;
}

/** The entries that any server has applied. */
export class AgreedLog implements AppliedObserver {
  /** The entries by log index. Slot 0 is never used. */
  readonly #slots: ({ readonly term: number; readonly value: AppliedValue } | undefined)[] = [];

  /** Records an applied entry. Throws if another server applied a different entry at that index. */
  apply(server: string, entry: EntryId, value: AppliedValue): void {
    const { index, term } = entry;
    const known = this.#slots[index];
    if (known === undefined) {
      this.#slots[index] = { term, value };
    } else if (known.term !== term || known.value !== value) {
      throw new LabFailure(
        `${server} applies ${describe(term, value)} at index ${index} of its log; another server applied ` +
          describe(known.term, known.value),
      );
    }
  }

  /** Throws unless the snapshot contains exactly the commands that were applied up to index `last`. */
  restore(server: string, last: EntryId, commands: readonly string[]): void {
    const known = this.#slots.slice(0, last.index + 1).flatMap((slot) => slot?.value ?? []);
    const differing = commands.findIndex((command, at) => command !== known[at]);
    if (differing < 0 && commands.length === known.length && this.#slots[last.index]?.term === last.term) return;
    throw new LabFailure(
      `${server} restores a snapshot of index ${last.index}, term ${last.term}, with ${commands.length} commands; ` +
        `${known.length} commands were applied up to that index` +
        (differing < 0
          ? ""
          : `, and command ${differing + 1} should be ${known[differing]}, not ${commands[differing]}`),
    );
  }
}

function describe(term: number, value: AppliedValue): string {
  return `${value === null ? "no command" : JSON.stringify(value)} of term ${term}`;
}
