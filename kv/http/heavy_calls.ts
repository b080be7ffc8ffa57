/**
 * Limits how many calls that list or count keys run at once. The node's time slice for reads does not cover their work
 * in the gateway, which decodes pages, merges those of all shards and encodes them as JSON.
 *
 * @module
 */
import type { Call } from "./call.ts";
import { problem, type Reply } from "./replies.ts";
import type { Route } from "./routes.ts";

/**
 * The maximum number of CPU-heavy calls (listing or counting keys) that run at once. More could keep a node's event
 * loop so busy that it misses its heartbeats.
 */
const maxHeavyCalls = 4;

/** Runs CPU-heavy routes, and queues those beyond the limit. */
export class HeavyCalls {
  #running = 0;
  readonly #queue: (() => void)[] = [];

  /** Runs a route when its turn comes, unless the call's timeout has passed by then. */
  async run(route: Route, call: Call): Promise<Reply | Response> {
    const { clock } = call.clerk;
    const deadlineMs = clock.monotonicMs() + call.timeoutMs;
    if (this.#running < maxHeavyCalls) this.#running++;
    else await new Promise<void>((resolve) => this.#queue.push(resolve));
    try {
      if (clock.monotonicMs() < deadlineMs) return await route.run(call);
      return problem("timeout", `Cannot read the range: earlier ranges took more than ${call.timeoutMs} ms`);
    } finally {
      const next = this.#queue.shift();
      if (next === undefined) this.#running--;
      else next();
    }
  }
}
