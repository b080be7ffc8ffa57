/**
 * A leader's side of *catch-ups*. A catch-up begins when a follower needs a snapshot, and ends when it has the snapshot
 * and the entries that were committed meanwhile.
 *
 * Storage keeps the snapshot and those entries for the follower (`core/compaction.ts`). Let S be the size of the newest
 * snapshot, and T the snapshot threshold. A transfer starts up to T behind the end of the log, or 2 T if the next
 * snapshot is late. While the link is faster than the writes, less than S is written before it ends.
 * Followers may pin S + 2 T of commands, so such a catch-up converges. Beyond that the newest snapshot is the shorter way:
 * the transfer restarts with it, and the leader warns. A new leader restarts it too. With writes at half the link's
 * speed, a follower receives a little over 2 S.
 *
 * @module
 */
import type { Pin } from "../../core/compaction.ts";
import { type EntryId, isSameEntry, type LogIndex, nameOf, type NodeId } from "../../core/types.ts";
import type { NodeContext } from "../contracts/context.ts";
import type { CatchUpStatus } from "../contracts/status.ts";

/** Interval between reports of a catch-up's progress, in milliseconds. */
const reportMs = 10_000;
/** A follower has caught up once it is at most this many milliseconds behind the leader (thesis section 4.2.1). */
const caughtUpMs = 2_000;

interface CatchUp {
  readonly startedMs: number;
  reportedMs: number;
  /** The snapshot of the latest transfer. */
  snapshot: EntryId;
  status: CatchUpStatus;
  /** The end of the leader's log at a recent time. The goal is renewed when the follower reaches it too late. */
  goal: { readonly index: LogIndex; readonly atMs: number };
}

/** Pins what followers need in storage, and reports their progress. */
export class CatchUps {
  readonly #node: NodeContext;
  readonly #isDiskFull: () => boolean;
  readonly #active = new Map<NodeId, CatchUp>();
  /** The storage calls in flight. */
  readonly #calls = new Set<Promise<unknown>>();

  /** Followers pin nothing while the disk is full, because the leader's own log comes first. */
  constructor(node: NodeContext, isDiskFull: () => boolean) {
    this.#node = node;
    this.#isDiskFull = isDiskFull;
  }

  /** The catch-ups as of the last {@link update}. */
  get status(): readonly CatchUpStatus[] {
    return [...this.#active.values()].map(({ status }) => status);
  }

  /** Call it before a snapshot is saved, when a chunk is sent or received, and once per election timeout. */
  update(): void {
    const { raft, storage } = this.#node;
    const pins = raft.pins();
    const kept = this.#isDiskFull() ? [] : pins;
    const snapshots = kept.flatMap(({ snapshot }) => snapshot ?? []);
    // Storage may have received snapshots that the core had no use for. The evicted entries must outlast those.
    this.#track(storage.pin?.(snapshots, Math.min(raft.log.snapshot.last.index, ...kept.map(({ index }) => index))));
    for (const id of this.#active.keys()) {
      if (pins.some((pin) => pin.id === id)) continue;
      const reason = raft.role === "leader" ? "it does not answer, or is no member" : "this node no longer leads";
      this.#end(id, `The catch-up of ${nameOf(id)} was interrupted: ${reason}`);
    }
    for (const pin of pins) this.#observe(pin);
  }

  /** Resolves when the storage is no longer in use. */
  async stop(): Promise<void> {
    this.#active.clear();
    await Promise.all(this.#calls);
  }

  #track(call: Promise<unknown> | undefined): void {
    if (call === undefined) return;
    const tracked: Promise<unknown> = call.catch(this.#node.fail).then(() => this.#calls.delete(tracked));
    this.#calls.add(tracked);
  }

  #observe({ id, index, snapshot, storedBytes }: Pin): void {
    const { raft, clock, emit } = this.#node;
    const catchUp = this.#active.get(id);
    const isNewTransfer = snapshot !== null && (catchUp === undefined || !isSameEntry(catchUp.snapshot, snapshot));
    if (isNewTransfer) return this.#start(id, snapshot, catchUp);
    if (catchUp === undefined) return;
    const name = nameOf(id);
    const nowMs = clock.monotonicMs();
    const lastIndex = raft.log.last.index;
    const { snapshotBytes } = catchUp.status;
    catchUp.status = { ...catchUp.status, storedBytes: snapshot === null ? snapshotBytes : storedBytes };
    if (snapshot === null && index >= catchUp.goal.index) {
      const seconds = ((nowMs - catchUp.startedMs) / 1000).toFixed(1);
      if (nowMs - catchUp.goal.atMs <= caughtUpMs) return this.#end(id, `${name} has caught up after ${seconds} s`);
      catchUp.goal = { index: lastIndex, atMs: nowMs };
    }
    if (nowMs - catchUp.reportedMs < reportMs) return;
    catchUp.reportedMs = nowMs;
    const stored = snapshot === null ? "the snapshot" : `${sizeOf(storedBytes)} of the snapshot`;
    emit?.("catchUpProgress", `${name} has stored ${stored}, and lacks the ${lastIndex - index} entries after it`);
  }

  #start(id: NodeId, snapshot: EntryId, before: CatchUp | undefined): void {
    const { raft, storage, clock, emit, metrics } = this.#node;
    const nowMs = clock.monotonicMs();
    const { snapshotBytes } = storage.status();
    const name = nameOf(id);
    const warning = before === undefined ? "" : `${name} is not catching up: the log has grown faster than ${name} ` +
      "can receive and store it, so it needs yet another snapshot. Write less, or check its link and its disk";
    this.#active.set(id, {
      startedMs: before?.startedMs ?? nowMs,
      reportedMs: nowMs,
      snapshot,
      status: { id, snapshotBytes, storedBytes: 0, warning },
      goal: { index: raft.log.last.index, atMs: nowMs },
    });
    metrics?.instruments.snapshotTransfers.add();
    if (warning !== "") emit?.("catchUpFailing", warning);
    emit?.("catchUpStarted", `Sending ${name} the snapshot at index ${snapshot.index} (${sizeOf(snapshotBytes)})`);
  }

  #end(id: NodeId, message: string): void {
    this.#active.delete(id);
    this.#node.emit?.("catchUpEnded", message);
  }
}

function sizeOf(bytes: number): string {
  return bytes < 2 ** 20 ? `${Math.ceil(bytes / 2 ** 10)} KiB` : `${(bytes / 2 ** 20).toFixed(1)} MiB`;
}
