/**
 * The jobs of the scenario "collections". A transaction adds each. The transaction that completes it makes random writes,
 * and inserts a receipt into a second collection. So each job whose transaction has committed must have one receipt.
 *
 * @module
 */
import { collection, type Tx, typed } from "../../../kv/collections/mod.ts";
import type { KeyCalls, RunningJob } from "../../../kv/mod.ts";
import type { Counters } from "../reports/counters.ts";
import { type AnyClerk, queueName } from "../queues/store.ts";
import type { Operation } from "./history.ts";
import type { Extras, Instance } from "./instance.ts";
import { demand } from "./states.ts";

const receiptsOf = (clerk: KeyCalls) => collection(clerk, "{q}/receipts", { schema: typed<{ job: number }>() });

/** A job is repeated until its random writes fit. */
const workOptions = { attempts: 1_000, backoffMs: 0, leaseMs: 1_500, onError: () => {} };

export class Jobs {
  /** The calls that add a job. Its data is the position of its call. */
  readonly #adders: Operation[] = [];
  readonly #fail: (error: unknown) => void;

  constructor(fail: (error: unknown) => void) {
    this.#fail = fail;
  }

  /** Starts a worker in an instance. Returns what makes the instance's own transactions add a job. */
  work(instance: Instance, clerk: AnyClerk): Extras {
    const queue = clerk.queue<number>(queueName);
    const receipts = receiptsOf(instance.clerk);
    const handle = async (job: RunningJob<number>): Promise<void> => {
      const also = (tx: Tx): Promise<unknown> => receipts.insert({ job: job.data }, { tx });
      const ended = await instance.transact({ also, job }).catch(this.#fail);
      // Returning would complete the job without a receipt.
      if (ended?.error !== undefined) throw ended.error;
    };
    queue.work(handle, workOptions);
    return {
      also: (tx, operation) => {
        if (!this.#adders.includes(operation)) this.#adders.push(operation);
        tx.add(queue.prepare(this.#adders.indexOf(operation)));
      },
    };
  }

  /** Call it once the queue is empty. */
  async check(clerk: AnyClerk, committed: ReadonlySet<Operation>, counters: Counters): Promise<void> {
    const added = this.#adders.flatMap((operation, job) => committed.has(operation) ? [job] : []);
    const receipts = await Array.fromAsync(receiptsOf(clerk).scan());
    const completed = receipts.map(({ job }) => job).sort((one, other) => one - other);
    demand(String(added) === String(completed), "the added jobs have not completed once each", { added, completed });
    counters.add("transaction completed a job", completed.length);
  }
}
