/**
 * Prevents a slow command from causing one election after another.
 *
 * Only the leader runs commands, on a speculative copy of the state (`executor.ts`). A *task* is a piece of the
 * application's code that runs on this copy: a client's command, a timer or a migration. While a task runs, the leader
 * sends no heartbeats. A run that outlasts the election timeout is an *overrun*: the leader is probably deposed before
 * it can commit the result, and the next leader gets the same task. The log cannot record an overrun, because the node
 * is no longer the leader when the run ends. So each node lists its own overruns in its status, and a leader requests
 * the status of the other voters. The leader follows three rules:
 *
 * 1. A leader runs nothing on a new speculative copy until a majority of the voters have reported their overruns. After
 *    an overrun, the leader drops its copy, and must commit an entry to create a new one. A deposed leader cannot
 *    commit, so it runs no further tasks.
 * 2. The leader refuses a task if the task has overrun on the leader itself or on two other nodes. The refusal is the
 *    task's result, and goes through the log like any other result. So a refused task has not taken effect, and never
 *    will.
 * 3. If a task has overrun on exactly one other node, the leader waits until the remaining voters have reported,
 *    because one of them may be running the task right now. If no voter reports a second overrun, the leader runs the
 *    task again. The first run may have been slow only because its host was paused.
 *
 * So a task normally overruns at most twice, on two different nodes. With up to four voters, every majority includes
 * one of those two nodes, so the next leader learns of the task and does not run it a third time. With five voters, the
 * other three can start a third run while the two nodes are still blocked. A task can also run again if a node
 * restarts, which erases its overruns, or if the leader stops waiting for a silent voter. None of this affects
 * exactly-once execution, which `changes_entry.ts` enforces.
 *
 * @module
 */
import type { Emit } from "../../common/monitoring/events.ts";
import type { Clock, Timer } from "../../common/ports/clock.ts";
import type { ServiceStatus } from "../../server/status.ts";

/** The statistics in a status. */
export type Statistics = ServiceStatus["figures"];

/** A run that takes at least this many milliseconds causes a `commandSlow` event. */
const slowMs = 100;
/** How long a node lists an overrun, in milliseconds, and how many it lists. */
const retentionMs = 600_000;
const maxListed = 64;
/** The longest wait for a voter's answer, in milliseconds. */
export const maxSurveyMs = 30_000;

/** Options of {@link Overruns}. */
export interface OverrunsOptions {
  readonly clock: Clock;
  /** The shortest election timeout, in milliseconds. */
  readonly electionTimeoutMs: number;
  readonly emit: Emit | undefined;
  /** Asks each of the other voters for its status. */
  readonly askVoters: (signal: AbortSignal) => Promise<{ readonly figures: Statistics }>[];
}

/** The overruns of this node, and those that the other voters have reported. Tasks are identified by strings. */
export class Overruns {
  readonly #options: OverrunsOptions;
  /** Oldest first. */
  readonly #own = new Map<string, { readonly durationMs: number; readonly atMs: number }>();
  /** For each task, the duration of its overrun on each node that has reported one. */
  #reported = new Map<string, number[]>();
  /** Aborts the status requests to the other voters. Null unless this node is waiting for their answers. */
  #survey: AbortController | null = null;
  #timer: Timer | null = null;
  /** How many more answers make a majority. */
  #missingAnswers = 0;

  constructor(options: OverrunsOptions) {
    this.#options = options;
  }

  /** Whether this node knows of no overruns. If so, tasks can run without being checked. */
  get isEmpty(): boolean {
    return this.#own.size + this.#reported.size === 0;
  }

  /** Whether all tasks must wait; see rule 1. */
  get awaitsMajority(): boolean {
    return this.#survey !== null && this.#missingAnswers > 0;
  }

  /** Whether a task must wait; see rule 3. */
  holds(id: string): boolean {
    return this.#survey !== null && !this.#own.has(id) && this.#reported.get(id)?.length === 1;
  }

  /** Returns why a task must not run again, or undefined; see rule 2. */
  refusalOf(id: string, name: string): string | undefined {
    const durationMs = this.#own.get(id)?.durationMs ?? this.#reported.get(id)?.[1];
    if (durationMs === undefined) return undefined;
    return `${name} ran for ${durationMs} ms, which is longer than the election timeout of ` +
      `${this.#options.electionTimeoutMs} ms. It changed nothing, and is not run again: divide its work between ` +
      "several commands";
  }

  /** Whether a run of this duration must be passed to {@link record}. */
  isSlow(durationMs: number): boolean {
    return durationMs >= Math.min(slowMs, this.#options.electionTimeoutMs);
  }

  /**
   * Reports a slow run, and returns whether it was an overrun. `id` identifies the task. If the task has no id, `id` is
   * null, and this node's status does not list the overrun.
   */
  record(id: string | null, name: string, durationMs: number): boolean {
    const { clock, electionTimeoutMs, emit } = this.#options;
    // Events with equal messages are reported only once a minute. Round the duration so that the messages are equal.
    const roundedMs = Number(durationMs.toPrecision(durationMs < 1000 ? 1 : 2));
    emit?.(
      "commandSlow",
      `${name} blocked the leader for about ${roundedMs} ms; blocking it for ${electionTimeoutMs} ms or more can ` +
        "cause an election. Divide its work between several commands",
    );
    if (durationMs < electionTimeoutMs) return false;
    if (id !== null) this.#own.set(id, { durationMs: Math.round(durationMs), atMs: clock.monotonicMs() });
    this.#expire();
    return true;
  }

  /** This node's overruns, for its status. Released peers read them there, so their place and format are fixed. */
  statistics(): Statistics {
    this.#expire();
    if (this.#own.size === 0) return {};
    return { overruns: JSON.stringify([...this.#own].map(([id, { durationMs }]) => [id, durationMs])) };
  }

  /** Asks the other voters for their overruns. Calls `onProgress` whenever a waiting task may be able to run. */
  survey(onProgress: () => void): void {
    this.stop();
    this.#expire();
    this.#reported = new Map();
    const { clock, electionTimeoutMs, askVoters } = this.#options;
    const survey = new AbortController();
    this.#survey = survey;
    const answers = askVoters(survey.signal);
    const startedMs = clock.monotonicMs();
    let pending = answers.length;
    let longestMs = 0;
    this.#missingAnswers = Math.ceil(answers.length / 2);
    const giveUp = (): void => {
      this.stop();
      onProgress();
    };
    const update = (): void => {
      const majorityReportsNone = this.#missingAnswers <= 0 && this.#reported.size === 0;
      if (pending === 0 || majorityReportsNone) return this.stop();
      // A voter that has not answered may be blocked by a task that has already overrun on another node. Wait long
      // enough for such a run, which will take about as long as that overrun did.
      const limitMs = Math.min(2 * (electionTimeoutMs + longestMs), maxSurveyMs);
      this.#timer?.cancel();
      this.#timer = clock.after(startedMs + limitMs - clock.monotonicMs(), giveUp);
    };
    const receive = (figures: Statistics | null): void => {
      if (survey.signal.aborted) return;
      pending--;
      if (figures !== null) this.#missingAnswers--;
      for (const [id, durationMs] of overrunsIn(figures)) {
        this.#reported.set(id, [...this.#reported.get(id) ?? [], durationMs]);
        longestMs = Math.max(longestMs, durationMs);
      }
      update();
      onProgress();
    };
    for (const answer of answers) answer.then(({ figures }) => receive(figures), () => receive(null));
    update();
  }

  /** Stops waiting for answers. */
  stop(): void {
    this.#survey?.abort();
    this.#timer?.cancel();
    this.#survey = null;
    this.#timer = null;
  }

  #expire(): void {
    for (const [id, { atMs }] of this.#own) {
      if (this.#own.size <= maxListed && this.#options.clock.monotonicMs() - atMs < retentionMs) return;
      this.#own.delete(id);
    }
  }
}

/** Returns the overruns in a voter's status. Returns none if the list is malformed or missing. */
function overrunsIn(figures: Statistics | null): [id: string, durationMs: number][] {
  try {
    const listed = new Map<unknown, unknown>(JSON.parse(String(figures?.overruns ?? "[]")));
    return [...listed].flatMap(([id, ms]) => typeof id === "string" && typeof ms === "number" ? [[id, ms]] : []);
  } catch {
    return [];
  }
}
