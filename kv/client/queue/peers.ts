/**
 * Divides the jobs among the workers, which would otherwise all try to claim the first one. This only saves work: a
 * worker that cannot announce itself, as in a full store, still runs jobs.
 *
 * A worker announces itself with its key in `workers/`. The value "new" asks the others to repeat their announcements.
 * Keys from before a worker's start do not count, because they may be those of dead workers.
 *
 * @module
 */
import { persist, type WorkerContext } from "./context.ts";
import { step } from "../transactions/step.ts";
import type { HeldLock } from "../locks/lock.ts";

/** The workers that have free slots, as one of them sees it. */
export class Peers {
  readonly #context: WorkerContext;
  readonly #lock: HeldLock;
  /** The workers' keys, sorted. This worker's is always among them. */
  #all: readonly string[];
  #isAnnounced = false;
  /** Whether a write has failed since the last "new", so that the workers may not know of each other. */
  #hasFailed = false;
  /** The number of other workers' "new" that are not yet answered. */
  #repeatRequests = 0;

  /** The worker's key is the name of its `lock`. */
  constructor(context: WorkerContext, lock: HeldLock) {
    this.#context = context;
    this.#lock = lock;
    this.#all = [lock.name];
  }

  /** The number of workers, with this one. */
  get count(): number {
    return this.#all.length;
  }

  /** Returns how many other workers come before this one for the job `id`; 0 if it is in this worker's share. */
  rankFor(id: string): number {
    if (this.count === 1) return 0;
    return (hashOf(id) + this.#all.indexOf(this.#lock.name)) % this.count;
  }

  /** Follows the announcements until `signal` is aborted. */
  async follow(signal: AbortSignal): Promise<void> {
    await persist(this.#context, signal, () => this.#watch(signal));
  }

  /** Takes a share of the jobs again. */
  join(): void {
    if (this.#hasFailed) void this.#write("new");
    else if (!this.#isAnnounced) void this.#write("");
  }

  /** Leaves this worker's share to the others. Never rejects. */
  async leave(): Promise<void> {
    if (this.#isAnnounced) await this.#write(null);
  }

  async #watch(signal: AbortSignal): Promise<void> {
    const { clerk, keys } = this.#context;
    await using watch = clerk.watch({ prefix: keys.workers }, { signal, snapshot: "ifCompacted" });
    await watch.started;
    this.#introduce(signal);
    for await (const event of watch) {
      signal.throwIfAborted();
      if (event.kind === "snapshot") this.#introduce(signal);
      if (event.kind === "snapshot" || event.key === this.#lock.name) continue;
      const rest = this.#all.filter((key) => key !== event.key);
      this.#all = event.kind === "put" ? [...rest, event.key].sort() : rest;
      if (event.kind === "put" && event.value === "new") void this.#repeat();
    }
  }

  /** Repeats the announcement. Workers start together, so those that ask during one write share the next. */
  async #repeat(): Promise<void> {
    if (this.#repeatRequests++ > 0) return;
    while (this.#repeatRequests > 0) {
      const answered = this.#repeatRequests;
      if (this.#isAnnounced) await this.#write("");
      this.#repeatRequests -= answered;
    }
  }

  #introduce(signal: AbortSignal): void {
    signal.throwIfAborted();
    this.#all = [this.#lock.name];
    void this.#write("new");
  }

  /** Puts this worker's key, or deletes it if `value` is null. Never rejects. */
  async #write(value: string | null): Promise<void> {
    const { clerk, settings } = this.#context;
    const { name, token, signal } = this.#lock;
    this.#isAnnounced = value !== null;
    if (value === "new") this.#hasFailed = false;
    if (signal.aborted) return;
    const write = value === null ? step.delete(name) : step.put(name, value);
    const limits = { timeoutMs: settings.leaseMs, signal, isBookkeeping: true };
    await clerk.transaction({ compare: [{ lock: name, token }], then: [write] }, limits).catch(() => {
      this.#hasFailed = true;
    });
  }
}

/** FNV-1a, without its weak low bits. */
function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193);
  return hash >>> 8;
}
