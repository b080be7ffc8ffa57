/**
 * An instance of an app, whose readers come and go while it writes.
 *
 * @module
 */
import { coreOf } from "../../../kv/client/core.ts";
import { collection, type LiveQuery } from "../../../kv/collections/mod.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { drawFields, drawId } from "../collections/draws.ts";
import { collectionName, type History, recordPrefix } from "../collections/history.ts";
import { Instance } from "../collections/instance.ts";
import type { Fields } from "../collections/records.ts";
import type { States } from "../collections/states.ts";
import type { AnyClerk } from "../queues/store.ts";
import type { Counters } from "../reports/counters.ts";
import { indexes, type LiveCase, liveCases } from "./queries.ts";
import { ResultChecker } from "./result_checker.ts";

/** What the instances of a run share. */
export interface Run {
  readonly history: History;
  readonly states: States;
  readonly counters: Counters;
  readonly random: SeededRandom;
  readonly hasHealed: boolean;
}

/** Durations in milliseconds. */
const maxThinkMs = 300;
const maxDelayMs = 300;
const maxVisitMs = 1_500;
const maxRenderMs = [0, 0, 400];

export class App {
  /** Those of the readers that are open. */
  readonly checkers = new Map<ResultChecker, LiveCase>();
  readonly #clerk: AnyClerk;
  readonly #run: Run;
  readonly #writer: Instance;

  constructor(name: string, clerk: AnyClerk, run: Run) {
    this.#clerk = clerk;
    this.#run = run;
    // Its prunes drop the index that it lacks, so the readers must build that again.
    const declared = [indexes.byTeam, indexes.byTag].map((fields) => ({ fields, unique: false }));
    this.#writer = new Instance(name, declared, clerk, run.history, run.random);
    instrument(clerk, run);
  }

  /** Writes, and opens short-lived readers, until the cluster has healed. */
  async work(): Promise<void> {
    const { random } = this.#run;
    const steps = [
      () => random.chance(0.5) ? this.#writer.transact({}) : this.#writer.act(),
      () => this.#put(),
      () => this.follow(random.between(0, maxVisitMs)),
    ];
    await Promise.all(steps.map(async (step) => {
      while (!this.#run.hasHealed) {
        await sleep(this.#clerk.clock, random.between(0, maxThinkMs));
        await step();
      }
    }));
  }

  /** Follows a random query, by default for ever. */
  async follow(forMs = Infinity): Promise<void> {
    const { random, states, counters } = this.#run;
    const { clock } = this.#clerk;
    const liveCase = random.pick(liveCases);
    const renderMs = random.pick(maxRenderMs);
    const users = collection(this.#clerk, collectionName, { indexes });
    const live = users.live(liveCase.query as never) as LiveQuery<Fields>;
    if (forMs < Infinity) clock.after(forMs, () => void live.return());
    if ([...this.checkers.values()].includes(liveCase)) counters.add("live query joined by a second reader");
    const checker = new ResultChecker(liveCase, states, counters);
    this.checkers.set(checker, liveCase);
    for await (const { records } of live) {
      checker.check(records);
      // No other reader may notice.
      for (const record of records.splice(0)) Object.assign(record, { id: "changed" });
      if (renderMs > 0) await sleep(clock, random.between(0, renderMs));
    }
    this.checkers.delete(checker);
  }

  /** Keeps the pages full, and moves records into and out of them. */
  async #put(): Promise<void> {
    const { random } = this.#run;
    const fields = drawFields(random, 0.2);
    await this.#clerk.putJson(recordPrefix + drawId(random), fields, { ttlMs: fields.ttlMs as number | undefined });
  }
}

/** Delays some answers of reads and of watches, so that each overtakes the other. Counts the compactions. */
function instrument(clerk: AnyClerk, { counters, random }: Run): void {
  const delay = (): Promise<void> | null =>
    random.chance(0.3) ? sleep(clerk.clock, random.between(0, maxDelayMs)) : null;
  const core = coreOf(clerk);
  const read = core.records.bind(core);
  core.records = (query, options) => read(query, options).finally(() => query.kind === "find" && delay());
  const open = clerk.watch.bind(clerk);
  clerk.watch = (target, options) => {
    const watch = open(target, options);
    const next = watch.next.bind(watch);
    watch.next = () =>
      next().finally(delay).catch((error) => {
        if (error.code === "compacted") counters.add("live query continued after a compaction");
        throw error;
      });
    return watch;
  };
}
