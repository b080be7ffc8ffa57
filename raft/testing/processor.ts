/**
 * The cost model: work takes virtual time, so a process has a capacity.
 *
 * A *turn* is one event of a process and the microtasks that follow it. The production code counts the work that it
 * does (`raft/common/hooks/work.ts`). The process's clock advances with that count during the turn, so code that yields after
 * a time slice does so in the simulator too. Events that arrive before the turn is over wait in order.
 *
 * @module
 */
import { countWork, workDone } from "../common/hooks/work.ts";
import type { Scheduler } from "./scheduler.ts";

/** What work costs. A unit of work is one event handled, or one entry, key, watch or call visited. */
export interface CostModel {
  /** Virtual time that one unit takes, in milliseconds. */
  readonly unitMs: number;
  /** The budget of one turn of a process's event loop. A turn that exceeds it fails the run. */
  readonly maxTurnUnits: number;
}

/** Thrown when one turn of a process's event loop has exceeded {@link CostModel.maxTurnUnits}. */
export class TurnBudgetError extends Error {
  /** The class name, for logs. */
  override readonly name = "TurnBudgetError";
}

/** Runs the events of one process, one turn at a time. */
export class Processor {
  readonly #scheduler: Scheduler;
  readonly #label: string;
  readonly #cost: CostModel;
  /** Events that wait for their turn. While there are any, a call of `#runNext` is scheduled or the turn is running. */
  readonly #waiting: (() => void)[] = [];
  /** The value of `workDone()` when the current turn began, or null between turns. */
  #unitsBeforeTurn: number | null = null;
  /** The virtual time at which the last turn is over. */
  #busyUntilMs = 0;
  #units = 0;

  /** `label` names the process in errors. */
  constructor(scheduler: Scheduler, label: string, cost: CostModel) {
    this.#scheduler = scheduler;
    this.#label = label;
    this.#cost = cost;
  }

  /** The work of all finished turns. */
  get units(): number {
    return this.#units;
  }

  /** How far the process is ahead of virtual time because of its current or last turn, in milliseconds. */
  get aheadMs(): number {
    if (this.#unitsBeforeTurn === null) return Math.max(0, this.#busyUntilMs - this.#scheduler.nowMs);
    return (workDone() - this.#unitsBeforeTurn) * this.#cost.unitMs;
  }

  /** Runs `event` as soon as the process is free. During the process's own turn, that is now. */
  run(event: () => void): void {
    if (this.#unitsBeforeTurn !== null) return event();
    if (this.#waiting.length === 0 && this.aheadMs === 0) return this.#runTurn(event);
    if (this.#waiting.push(event) === 1) this.#scheduler.at(this.#busyUntilMs, this.#runNext);
  }

  readonly #runNext = (): void => {
    const event = this.#waiting.shift();
    if (event !== undefined) this.#runTurn(event);
  };

  #runTurn(event: () => void): void {
    const before = workDone();
    this.#unitsBeforeTurn = before;
    this.#scheduler.afterTurn(() => this.#endTurn(workDone() - before));
    countWork();
    event();
  }

  #endTurn(units: number): void {
    const { nowMs } = this.#scheduler;
    const { unitMs, maxTurnUnits } = this.#cost;
    this.#unitsBeforeTurn = null;
    this.#units += units;
    this.#busyUntilMs = nowMs + units * unitMs;
    if (this.#waiting.length > 0) this.#scheduler.at(this.#busyUntilMs, this.#runNext);
    if (units <= maxTurnUnits) return;
    const found = `${this.#label} did ${units} units of work in one turn at ${nowMs.toFixed(3)} ms`;
    this.#scheduler.fail(
      new TurnBudgetError(`${found}, and the budget is ${maxTurnUnits}: split the work into slices`),
    );
  }
}
