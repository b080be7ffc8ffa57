/**
 * Records the outcomes of calls and the states that readers saw, and compares both with the final state.
 *
 * The program numbers the calls that take effect 1, 2, 3 and so on. That number is the call's *position*. The position
 * of a state is the position of the last call that the state contains.
 *
 * @module
 */
import { Violation } from "../checks/violation.ts";
import type { Plan } from "./plan.ts";
import { type Addition, execute, type Execution, initialState, type Sighting, sightingOf } from "./program.ts";

/** The position with which a call was acknowledged, or the outcome of a failed call. */
export type Outcome = number | "notDone" | "unknown";

/** The calls and reads of a run. */
export class History {
  /** The highest position that is known to be committed. A read that starts now must see it. */
  committed = 0;
  /** The number of calls and reads that were answered. */
  answered = 0;
  readonly #calls = new Map<string, { readonly addition: Addition; outcome: Outcome }>();
  /** Each distinct observed state, with the first reader that saw it. */
  readonly #sightings = new Map<string, Sighting & { readonly reader: string }>();

  /** Records the start of a call. Returns the function that records its outcome. */
  begin(addition: Addition): (outcome: Outcome) => void {
    const call = { addition, outcome: "unknown" as Outcome };
    this.#calls.set(addition.name, call);
    return (outcome) => {
      call.outcome = outcome;
      if (typeof outcome !== "number") return;
      this.answered++;
      this.committed = Math.max(this.committed, outcome);
    };
  }

  /** Records a state that `read()` or `follow()` returned. Throws if the state's position is below `min`. */
  saw(reader: string, sighting: Sighting, min: number): void {
    const { last, fingerprint } = sighting;
    if (last < min) {
      throw new Violation("linearizability", `${reader} saw position ${last} after position ${min} was already known`);
    }
    this.answered++;
    this.committed = Math.max(this.committed, last);
    const key = `${last} ${fingerprint}`;
    if (!this.#sightings.has(key)) this.#sightings.set(key, { ...sighting, reader });
  }

  /** Throws unless each call's executions match its reported outcome, and each observed state really existed. */
  check(plan: Plan, executions: ReadonlyMap<string, readonly Execution[]>): void {
    const order: (readonly [Addition, string])[] = [];
    for (const [name, { addition, outcome }] of this.#calls) {
      const found = executions.get(name) ?? [];
      const isRight = typeof outcome === "number"
        ? found.length === 1 && found[0]?.[0] === outcome
        : found.length <= (outcome === "unknown" && addition.error === null ? 1 : 0);
      if (!isRight) {
        const positions = found.map(([position]) => position).join(" and ") || "no position";
        throw new Violation("acknowledged-writes", `call ${name} has the outcome ${outcome}, but ran at ${positions}`);
      }
      for (const [position, tag] of found) order[position - 1] = [addition, tag];
    }
    const model = initialState(plan);
    const states = [sightingOf(model).fingerprint];
    for (const step of order) {
      if (step === undefined) throw new Violation("acknowledged-writes", `no call has position ${states.length}`);
      execute(model, ...step, plan);
      states.push(sightingOf(model).fingerprint);
    }
    for (const { reader, last, fingerprint } of this.#sightings.values()) {
      if (fingerprint === states[last]) continue;
      throw new Violation(
        "linearizability",
        `${reader} saw a state that never existed: ${fingerprint} at position ${last}, expected ${states[last]}`,
      );
    }
  }
}
