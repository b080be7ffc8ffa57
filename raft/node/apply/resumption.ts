/**
 * Commits a state on disk with its position, and decides at startup whether the node may resume it.
 *
 * A node resumes only a position of its own cluster and member whose index and term are in its log or are those of its
 * snapshot. By the Log Matching Property, the state is then what a replay would give. Any other state is reset
 * (`state_reset.ts`) and rebuilt.
 *
 * | after | the position is | so the node |
 * |---|---|---|
 * | a crash that lost the last commits | earlier in the log | replays the rest |
 * | a failure in `apply` | before that command, because a failed node does not commit | replays the rest |
 * | a crash in `reset` | missing, or refused for the same reason as before | rebuilds |
 * | a crash in `restore` | older than the snapshot, or copied out of the snapshot | rebuilds |
 * | a divergence | marked, before the program learns of the stop | rebuilds |
 * | a recovery, or the loss of the data directory | of another cluster or member | rebuilds |
 *
 * A snapshot may be a copy of the program's file, and then contains this member's own position at the snapshot's index.
 * That position was committed before the snapshot was stored, and says so. The node refuses it, and commits a new one
 * once the snapshot is stored.
 *
 * @module
 */
import { isBytes } from "../../common/encoding/realms.ts";
import { describeType } from "../../common/encoding/fields.ts";
import { messageOf } from "../../common/errors/errors.ts";
import type { EntryId, LogIndex, SnapshotMeta } from "../../core/types.ts";
import type { NodeContext } from "../contracts/context.ts";
import type { Resumable } from "../contracts/durable_state.ts";
import { isThenable } from "./machine_wait.ts";
import { decodePosition, encodePosition, type Position } from "./position.ts";
import { rebuildAdvice, resetState, stateError, type UnusableState } from "./state_reset.ts";
import { electionTimeoutMs } from "../contracts/timing.ts";

/** How long `start` waits for the bootstrap of a node without peers, in election timeouts. It normally takes two. */
const bootstrapTimeouts = 10;

/** The node's side of one state on disk. */
export class Resumption {
  readonly #node: NodeContext;
  readonly #applier: Resumable;
  #committed: Pick<Position, "index" | "snapshotIndex"> = { index: 0, snapshotIndex: 0 };
  /** The position of a state beside an empty log. What becomes of it depends on the cluster that the node finds. */
  #kept: Uint8Array | null = null;
  readonly #stopped = new AbortController();

  constructor(node: NodeContext, applier: Resumable) {
    this.#node = node;
    this.#applier = applier;
  }

  /**
   * Resumes the state, and returns what it has applied. If that is not possible, returns null, and resets the state now
   * or in {@link enter}.
   */
  async start(): Promise<SnapshotMeta | null> {
    const { log } = this.#node.raft;
    const bytes = await this.#readPosition();
    if (bytes !== null && log.last.index === 0) {
      this.#kept = bytes;
      if (this.#node.resetGuard?.isAlone !== false) await this.#awaitBootstrap();
      return null;
    }
    const found = bytes === null ? "it has no position" : this.#check(decodePosition(bytes));
    if (typeof found === "string") {
      // Keep the state until it is certain that it can be rebuilt.
      await this.#node.storage.finishVerification?.();
      await this.#reset({ bytes, reason: found, isBootstrap: false });
      return null;
    }
    const { index, term, progress } = found;
    const applied = { last: { index, term }, configuration: log.configurationAt(index) };
    this.#committed = found;
    this.#applier.resume(applied, progress);
    return applied;
  }

  /** Resets a state that was kept until the node had found its cluster. Returns null if there is none. */
  enter(isBootstrap: boolean): Promise<void> | null {
    const bytes = this.#kept;
    if (bytes === null) return null;
    this.#kept = null;
    return this.#reset({ bytes, reason: "the data directory is empty", isBootstrap });
  }

  /** Cancels a reset that has not begun. */
  stop(): void {
    this.#stopped.abort();
  }

  /** See `DurableState.isFull`. */
  get isFull(): boolean {
    const { state } = this.#applier;
    // A state may use this name for something else.
    if (typeof state.isFull !== "function") return false;
    try {
      // A promise counts as true, because an early commit is always safe.
      return Boolean(state.isFull());
    } catch (cause) {
      throw this.#errorOf("isFull", cause);
    }
  }

  /** Whether a restart would resume at `index`. */
  isCommitted(index: LogIndex): boolean {
    return this.#committed.index === index && !this.#mayBeInSnapshot(this.#committed);
  }

  /** Commits the state as of `last`. If the program waits, returns a promise of the rest of the work. */
  commit(last: EntryId): Promise<() => void> | null {
    const position = this.#positionAt(last);
    const finish = (): void => {
      this.#committed = position;
      this.#applier.committed();
    };
    try {
      const result = this.#applier.state.commit(encodePosition(position));
      if (isThenable(result)) {
        return Promise.resolve(result).then(() => finish, (cause) => Promise.reject(this.#errorOf("commit", cause)));
      }
    } catch (cause) {
      throw this.#errorOf("commit", cause);
    }
    finish();
    return null;
  }

  /** Makes the next start rebuild the state. It is not reset now, because an operator may need to examine it. */
  async markDiverged(last: EntryId): Promise<void> {
    try {
      await this.#applier.state.commit(encodePosition({ ...this.#positionAt(last), hasDiverged: true }));
    } catch (error) {
      const advice = "Move its files aside before you restart the node, which then rebuilds it from the data directory";
      this.#node.emit?.("failed", `Cannot mark the state on disk as diverged: ${messageOf(error)}. ${advice}`);
    }
  }

  /** Returns the position if the node may resume it, and otherwise the reason. */
  #check(position: Position | null): Position | string {
    if (position === null) return "its position is damaged";
    const { id, version, raft: { log } } = this.#node;
    const { index, term } = position;
    if (position.memberId !== id) return `it belongs to the member ${position.memberId}, and this is ${id}`;
    if (position.clusterId !== this.#clusterId) return "it belongs to another cluster";
    if (position.hasDiverged) return "it differed from the state of other replicas";
    if (index < this.#snapshotIndex) return `it ends at index ${index}, before the snapshot at ${this.#snapshotIndex}`;
    if (index > log.last.index) return `it ends at index ${index}, after the log, which ends at ${log.last.index}`;
    if (log.termAt(index) !== term) return `its last entry, of index ${index} and term ${term}, is not in the log`;
    if (this.#mayBeInSnapshot(position)) return "its restore may have been interrupted";
    if (log.configurationAt(index).version > version) return "a newer release has written it";
    return position;
  }

  #mayBeInSnapshot({ index, snapshotIndex }: Pick<Position, "index" | "snapshotIndex">): boolean {
    return index === this.#snapshotIndex && snapshotIndex !== index;
  }

  #positionAt({ index, term }: EntryId): Position {
    return {
      clusterId: this.#clusterId,
      memberId: this.#node.id,
      index,
      term,
      snapshotIndex: this.#snapshotIndex,
      hasDiverged: false,
      progress: this.#applier.progress(),
    };
  }

  get #clusterId(): string {
    return this.#node.members?.clusterId ?? "";
  }

  get #snapshotIndex(): LogIndex {
    return this.#node.raft.log.snapshot.last.index;
  }

  async #readPosition(): Promise<Uint8Array | null> {
    try {
      const bytes = await this.#applier.state.position() ?? null;
      if (bytes === null || isBytes(bytes)) return bytes;
      throw new TypeError(`it returned ${describeType(bytes)}, not a Uint8Array or null`);
    } catch (cause) {
      throw this.#errorOf("position", cause);
    }
  }

  /** A node without peers bootstraps promptly, unless a cluster claims it. So its reset can be part of `start`. */
  async #awaitBootstrap(): Promise<void> {
    const { members, clock, timing } = this.#node;
    if (members === undefined) return await this.enter(true) ?? undefined;
    const timeout = Promise.withResolvers<"waiting">();
    const timer = clock.after(bootstrapTimeouts * electionTimeoutMs(timing), () => timeout.resolve("waiting"));
    const firstEntry = await Promise.race([members.entered, timeout.promise]).finally(() => timer.cancel());
    if (firstEntry !== "waiting") await this.enter(firstEntry !== null);
  }

  #reset(found: Omit<UnusableState, "state">): Promise<void> {
    return resetState(this.#node, { ...found, state: this.#applier.state }, this.#stopped.signal);
  }

  #errorOf(method: string, cause: unknown): Error {
    return stateError(method, cause, rebuildAdvice(this.#node));
  }
}
