/**
 * Passes the committed log to the callbacks of a `RaftServer`.
 *
 * @module
 */
import type { CommandEntry, Entry, EntryId, LogIndex, SnapshotMeta, Term } from "../../core/types.ts";
import { messageOf } from "../../common/errors/errors.ts";
import type { Commands } from "../pending/commands.ts";
import type { DurableState, Resumable } from "../contracts/durable_state.ts";
import { isThenable } from "./machine_wait.ts";
import type { Applier } from "../contracts/options.ts";

/** A command that a majority has on disk. */
export interface CommittedCommand {
  /** Its index in the log. Indexes ascend, but skip Raft's own entries. */
  readonly index: LogIndex;
  /** The term in which it was proposed. */
  readonly term: Term;
  /** A copy of the proposed bytes. */
  readonly data: Uint8Array;
}

/**
 * The callbacks that receive a replicated log. If one of them throws, the node stops, and keeps its data. One that
 * blocks the event loop for longer than the election timeout (0.3 s by default) can cause an election.
 */
export interface LogConsumer {
  /**
   * Receives each committed command, in order. After a restart, it receives all commands after the newest snapshot
   * again, unless the state is {@link durable}.
   *
   * If it returns a promise, later commands and read barriers wait for it, so it must not await one of those. A rejection
   * is a throw. `close()` waits up to a second for it.
   */
  readonly apply: (command: CommittedCommand) => void;
  /**
   * Replaces the whole state with a snapshot: the node's own after a restart, or the leader's if the node has fallen
   * behind. No command is applied meanwhile. Needed on every node if any node takes snapshots.
   */
  readonly restore?: ((chunks: AsyncIterable<Uint8Array>, snapshot: EntryId) => Promise<void>) | undefined;
  /** For a state on disk: a restart resumes it, without `restore` and without repeating a command. */
  readonly durable?: DurableState | undefined;
}

/** Calls a {@link LogConsumer}, and answers the callers whose commands it has applied. */
export class LogApplier implements Applier {
  /** See {@link Applier.resumable}. */
  readonly resumable: Resumable | undefined;
  readonly #consumer: LogConsumer;
  readonly #commands: Commands<EntryId>;

  constructor(consumer: LogConsumer, commands: Commands<EntryId>) {
    this.#consumer = consumer;
    this.#commands = commands;
    const state = consumer.durable;
    if (state) this.resumable = { state, progress: () => [], resume: () => {}, committed: () => {} };
  }

  /** See {@link Applier.apply}. */
  apply([entry]: readonly Entry[]): Promise<() => void> | void {
    if (entry === undefined) return;
    const { index, term } = entry;
    this.#commands.begin();
    if (entry.kind !== "command") return this.#commands.taken(index, term);
    const result = this.#deliver(entry);
    if (isThenable(result)) return this.#waitFor(result, { index, term });
    this.#commands.executed(index, term, { index, term });
  }

  /** See {@link Applier.restore}. */
  async restore({ last: { index, term } }: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.#commands.skipped(index);
    const attempt = `Cannot restore the snapshot at index ${index}`;
    if (!this.#consumer.restore) {
      throw new Error(`${attempt}: the option \`restore\` is missing. Add it on every node, and restart this one`);
    }
    try {
      await this.#consumer.restore(chunks, { index, term });
    } catch (cause) {
      throw new Error(`${attempt}: \`restore\` failed: ${messageOf(cause)}. Fix that and restart`, { cause });
    }
  }

  #deliver({ index, term, data }: CommandEntry): unknown {
    try {
      // The log keeps the original, and may still send it to a follower.
      return this.#consumer.apply({ index, term, data: new Uint8Array(data) });
    } catch (cause) {
      throw applyError(index, cause);
    }
  }

  async #waitFor(result: PromiseLike<unknown>, entry: EntryId): Promise<() => void> {
    try {
      await result;
    } catch (cause) {
      throw applyError(entry.index, cause);
    }
    return () => this.#commands.executed(entry.index, entry.term, entry);
  }
}

function applyError(index: LogIndex, cause: unknown): Error {
  return new Error(
    `Cannot apply the command at index ${index}: \`apply\` threw: ${messageOf(cause)}. The node stops, and the ` +
      "command stays in the log; fix `apply` and restart",
    { cause },
  );
}
