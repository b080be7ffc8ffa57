/**
 * A client whose writes time out, are aborted, are refused, or are still in flight when their Clerk is closed. Each
 * write goes to a unique key, so the store shows whether it was applied, and how often.
 *
 * @module
 */
import { Clerk } from "../../../kv/client/clerk.ts";
import type { CallOptions } from "../../../kv/client/options.ts";
import type { RangeEntry } from "../../../kv/operations/answers.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import { codeOf } from "./error_code.ts";

/** The prefix that the impatient client's access token covers. */
export const impatientPrefix = "impatient/";
/** The prefix of the keys that this token does not cover. */
const outsidePrefix = "impatient?";

/** Each of these writes stores "1" if the key does not exist yet. */
const writes: readonly ((clerk: Clerk, key: string, options: CallOptions) => Promise<unknown>)[] = [
  (clerk, key, options) => clerk.append(key, "1", options),
  (clerk, key, options) => clerk.increment(key, 1, options),
  (clerk, key, options) => clerk.transaction({ then: [{ kind: "append", key, value: "1" }] }, options),
  async (clerk, key, options) => (await clerk.putIfVersion(key, "1", 0, options)).kind,
];

export class ImpatientClient {
  readonly #simulation: Simulation;
  readonly #random: SeededRandom;
  /**
   * The outcome of each write, by key: "done", "unknown" (also used while the write is in flight), or the code of an
   * error that means that the write was not applied.
   */
  readonly #outcomes = new Map<string, string>();

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
    this.#random = simulation.random.stream("impatient");
  }

  /** The keys whose writes were acknowledged so far. */
  get acknowledged(): string[] {
    return [...this.#outcomes].filter(([, outcome]) => outcome === "done").map(([key]) => key);
  }

  /** Writes in bursts until `isOver` returns true. Each burst is sent as one batch. */
  async run(addresses: readonly string[], token: string | undefined, isOver: () => boolean): Promise<void> {
    const [simulation, random] = [this.#simulation, this.#random];
    const { network, clock, random: ownRandom } = simulation.process("impatient").start();
    while (!isOver()) {
      await using clerk = new Clerk(addresses, { network, clock, random: ownRandom, token });
      for (let bursts = 1 + random.integer(8); bursts > 0; bursts--) {
        await simulation.sleep(random.between(0, 500));
        for (let count = 1 + random.integer(4); count > 0; count--) void this.#write(clerk);
      }
      await simulation.sleep(random.pick([0, 2, 10, 1_000]));
    }
  }

  /**
   * Checks the store's `entries` against the outcomes of the writes. `acknowledged` lists the keys that must be
   * present, so it may contain only keys whose writes completed before the entries were read.
   */
  check(entries: readonly RangeEntry[], acknowledged: readonly string[]): void {
    const values = new Map(entries.map(({ key, value }) => [key, value]));
    const fail = (message: string): never => {
      throw new Violation("acknowledged-writes", message);
    };
    for (const key of acknowledged) if (!values.has(key)) fail(`${key} was acknowledged, and is missing`);
    for (const [key, outcome] of this.#outcomes) {
      if (!values.has(key)) continue;
      if (outcome !== "done" && outcome !== "unknown") fail(`${key} was written, though the call failed as ${outcome}`);
      if (values.get(key) !== "1") fail(`${key} was written more than once: it holds ${values.get(key)}`);
    }
  }

  async #write(clerk: Clerk): Promise<void> {
    const random = this.#random;
    const key = `${random.chance(0.1) ? outsidePrefix : impatientPrefix}${this.#outcomes.size}`;
    const aborting = new AbortController();
    if (random.chance(0.2)) this.#simulation.clock.after(random.pick([0, 1, 5, 100]), () => aborting.abort());
    const options = { timeoutMs: random.pick([1, 5, 30, 300, 3_000]), signal: aborting.signal };
    this.#outcomes.set(key, "unknown");
    const outcome = await random.pick(writes)(clerk, key, options).then((result) => {
      return result === "maybe" ? "unknown" : typeof result === "string" && result !== "ok" ? result : "done";
    }, codeOf);
    this.#outcomes.set(key, outcome);
  }
}
