/**
 * Watches: one client writes while the others watch. Watchers are cut off, paused and killed, and resume where they
 * stopped.
 *
 * @module
 */
import type { Clerk } from "../../../kv/client/clerk.ts";
import { ClerkError, CompactedError } from "../../../kv/client/errors.ts";
import type { WatchOptions } from "../../../kv/client/watches/watch.ts";
import type { KeyWrite } from "../../../kv/operations/steps.ts";
import type { FeatureClient, FeatureContext, FeatureWorkload } from "./feature_context.ts";
import { WatchChecker } from "./watch_checker.ts";
import { WatchTruth } from "./watch_truth.ts";
import { Violation } from "../checks/violation.ts";

const prefix = "watch/";
const keys = ["a", "ab", "b", "c"].map((name) => prefix + name);

/** Once all faults are healed, a watcher must receive all changes within this many milliseconds. */
const auditMs = 20_000;

/** The watchers' targets. Client 0 writes and has no target. */
const targets = [{ prefix }, { prefix: `${prefix}a` }, { key: `${prefix}b` }] as const;

export class WatchesWorkload implements FeatureWorkload {
  readonly #context: FeatureContext;
  readonly #truth = new WatchTruth(prefix);
  readonly #checkers = targets.map((target) =>
    new WatchChecker(this.#truth, (key) => "key" in target ? key === target.key : key.startsWith(target.prefix))
  );
  /**
   * For each target, the abort signal of the latest `#watch` call. Only that call passes events to the checker. This
   * matters because `audit` may start watching a target while a client is still watching it.
   */
  readonly #turns: (AbortSignal | null)[] = targets.map(() => null);
  #nextValue = 1;
  /** A lease that may have expired. When it expires, its keys are deleted without a client's request. */
  #lease: number | null = null;

  constructor(context: FeatureContext) {
    this.#context = context;
    context.onExecuted(({ store, context: { sequence } }) => this.#truth.executed(store, sequence));
  }

  /** See {@link FeatureWorkload.turn}. */
  async turn(client: FeatureClient): Promise<void> {
    const watcher = client.number - 1;
    if (watcher < 0) return await this.#write(client);
    const over = new AbortController();
    client.sleep(client.random.between(1_000, 15_000)).then(() => over.abort());
    await this.#watch(client, watcher, over.signal);
  }

  /** See {@link FeatureWorkload.audit}. */
  async audit(client: FeatureClient): Promise<void> {
    for (const [watcher, checker] of this.#checkers.entries()) {
      const over = new AbortController();
      client.sleep(auditMs).then(() => over.abort());
      await this.#watch(client, watcher, over.signal, () => checker.isUpToDate);
      if (checker.isUpToDate) continue;
      throw new Violation(
        "watch",
        `a watcher of ${JSON.stringify(targets[watcher])} has not received all changes within ${auditMs} ms`,
      );
    }
  }

  /** See {@link FeatureWorkload.problem}. This workload reports violations immediately. */
  problem(): null {
    return null;
  }

  async #watch(
    client: FeatureClient,
    watcher: number,
    signal: AbortSignal,
    isEnough = (): boolean => false,
  ): Promise<void> {
    const [checker, target] = [this.#checkers[watcher], targets[watcher]];
    if (checker === undefined || target === undefined || isEnough()) return;
    this.#turns[watcher] = signal;
    const isMine = (): boolean => this.#turns[watcher] === signal;
    const { counters } = this.#context;
    const { position } = checker;
    const snapshot = client.random.pick(
      position === null ? ["first", "never"] as const : ["ifCompacted", "never"] as const,
    );
    const options: WatchOptions = { snapshot, signal, ...(position === null ? {} : { fromIndex: position }) };
    try {
      await using watch = client.clerk.watch(target, options);
      const started = await watch.started;
      if (!isMine()) return;
      if (snapshot !== "first") checker.begin(started);
      for await (const event of watch) {
        if (!isMine()) return;
        const problem = checker.check(event);
        if (problem !== null) this.#context.onViolation(new Violation("watch", `${client.name}: ${problem}`));
        if (event.kind === "snapshot") counters.add("watch received a snapshot");
        else if (position !== null) counters.add("watch resumed");
        if (isEnough()) return;
      }
    } catch (error) {
      if (!(error instanceof ClerkError)) throw error;
      if (!(error instanceof CompactedError) || !isMine()) return;
      counters.add("watch from a compacted index");
      checker.position = null;
      if (!signal.aborted) await this.#watch(client, watcher, signal, isEnough);
    }
  }

  async #write({ clerk, random }: FeatureClient): Promise<void> {
    const key = random.pick(keys);
    const drawn = random.next();
    if (drawn < 0.3) {
      const count = 2 + random.integer(3);
      await clerk.transaction({
        then: Array.from({ length: count }, () => this.#drawWrite(random.pick(keys), random.next())),
      });
    } else if (drawn < 0.4) await clerk.deletePrefix(random.pick([prefix, `${prefix}a`]));
    else if (drawn < 0.5) await clerk.delete(key);
    else if (drawn < 0.6) await clerk.append(key, `${this.#nextValue++};`);
    else if (drawn < 0.7) await this.#putWithLease(clerk, key, random.pick([300, 2_000]));
    else await clerk.put(key, `${this.#nextValue++};`);
  }

  async #putWithLease(clerk: Clerk, key: string, ttlMs: number): Promise<void> {
    const lease = this.#lease ?? await clerk.grantLease(ttlMs);
    this.#lease = null;
    await clerk.put(key, `${this.#nextValue++};`, { lease });
    this.#lease = lease;
  }

  #drawWrite(key: string, drawn: number): KeyWrite {
    if (drawn < 0.3) return { kind: "delete", key };
    return { kind: drawn < 0.6 ? "append" : "put", key, value: `${this.#nextValue++};` };
  }
}
