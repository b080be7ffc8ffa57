/**
 * A load for a rolling upgrade: jobs flow through a queue, and the clients of two releases watch their results.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { Clerk, type Queue, step } from "../../../mod.ts";
import { until } from "../../support/until.ts";

const prefix = "done/";

/** Each job increments its own key, so a watch must see the value 1 once for each job. */
export class WatchedQueue implements AsyncDisposable {
  readonly #stack = new AsyncDisposableStack();
  readonly #errors: unknown[] = [];
  /** The events of each watch. */
  readonly #seen: string[][] = [];
  readonly #queue: Queue<number>;
  readonly #adding: Promise<unknown>;
  #added = 0;
  #isOver = false;

  constructor(servers: readonly string[], EarlierClerk: typeof Clerk) {
    const clerk = this.#stack.use(new Clerk(servers));
    const started = [clerk, this.#stack.use(new EarlierClerk(servers))].map((one) => this.#watch(one));
    this.#queue = clerk.queue<number>("jobs");
    this.#stack.use(this.#queue.work(
      (job) => job.complete({ then: [step.increment(prefix + job.data)] }),
      { concurrency: 4, onError: (error) => void this.#errors.push(error) },
    ));
    this.#adding = Promise.all(started).then(() => this.#add()).catch((error) => this.#errors.push(error));
  }

  /** Waits until both watches have seen more jobs than have been added so far. */
  async untilProgress(): Promise<void> {
    await this.#untilSeen(this.#added + 10);
  }

  /** Stops adding, checks each job's result, and returns the number of jobs. */
  async finish(): Promise<number> {
    this.#isOver = true;
    await this.#adding;
    await this.#untilSeen(this.#added);
    assertEquals(await this.#queue.counts(), { waiting: 0, delayed: 0, running: 0, failed: 0 });
    const [current = [], earlier] = this.#seen;
    assertEquals(current.toSorted(), Array.from({ length: this.#added }, (_, job) => `${prefix}${job}=1`).sort());
    assertEquals(earlier, current);
    return this.#added;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await this.#adding;
    await this.#stack.disposeAsync();
  }

  async #add(): Promise<void> {
    for (; !this.#isOver; this.#added++) await this.#queue.add(this.#added, { delayMs: this.#added % 2 * 100 });
  }

  /** Resolves once the watch has started. */
  #watch(clerk: Clerk): Promise<unknown> {
    const seen: string[] = [];
    this.#seen.push(seen);
    const watch = clerk.watch({ prefix });
    const collect = async (): Promise<void> => {
      for await (const event of watch) seen.push(event.kind === "put" ? `${event.key}=${event.value}` : event.kind);
    };
    collect().catch((error) => this.#errors.push(error));
    return watch.started;
  }

  async #untilSeen(jobs: number): Promise<void> {
    await until(`the watches to see ${jobs} jobs`, () => {
      assertEquals(this.#errors, []);
      return this.#seen.every((events) => events.length >= jobs);
    }, { timeoutMs: 30_000 });
  }
}
