/**
 * The one sequence of commands that all machines must apply. The first machine to apply a command extends it. Every
 * later apply, result and read is compared with it at once, so a violation stands in the trace where it happened.
 *
 * @module
 */
import { Violation } from "../checks/violation.ts";

/** A machine's whole state: the number of its commands, a hash of them all, and the last one's log position. */
export interface State {
  readonly count: number;
  readonly hash: number;
  readonly index: number;
  readonly term: number;
}

export const emptyState: State = { count: 0, hash: 0, index: 0, term: 0 };

const describe = (value: unknown): string => JSON.stringify(value);

export class History {
  /** The states so far, by their count. */
  readonly #states: State[] = [emptyState];
  /** The state after each applied command, by the command's id. */
  readonly #applied = new Map<number, State>();
  /** The reason of each command that failed with `NotDoneError`. */
  readonly #refused = new Map<number, string>();
  readonly #onViolation: (violation: Violation) => void;

  constructor(onViolation: (violation: Violation) => void) {
    this.#onViolation = onViolation;
  }

  /** The number of commands that some machine has applied. All of them are committed. */
  get count(): number {
    return this.#states.length - 1;
  }

  /** Whether the log has reached `index` before it reached `term`. */
  hasPassedInEarlierTerm({ index, term }: State): boolean {
    return this.#states.some((state) => state.index >= index && state.term < term);
  }

  /** Records that `node` has reached `state` by applying the command `id`. */
  applied(node: string, id: number, state: State): void {
    if (state.count !== this.count + 1) return this.checkState(`after command ${id}, ${node}`, state);
    const earlier = this.#applied.get(id);
    if (earlier !== undefined) {
      this.fail("exactly-once", `${node} applies command ${id} at ${state.index}, and it ran at ${earlier.index}`);
    }
    this.#states.push(state);
    this.#applied.set(id, state);
    this.#checkNotBoth(id);
  }

  /** Records that a command has failed with `NotDoneError`. */
  refused(id: number, reason: string): void {
    this.#refused.set(id, reason);
    this.#checkNotBoth(id);
  }

  /** Checks the result of a command, and that the caller's own machine, which is in the state `own`, has applied it. */
  succeeded(id: number, result: Pick<State, "index" | "term">, own: State): void {
    const state = this.#applied.get(id);
    if (state?.index !== result.index || state.term !== result.term) {
      this.fail("acknowledged-writes", `command ${id} returned ${describe(result)}, but led to ${describe(state)}`);
    } else if (own.count < state.count) {
      this.fail("acknowledged-writes", `command ${id} returned before its own node had applied it`);
    }
  }

  /** Checks a linearizable read that began when `minCount` commands were committed. */
  read(node: string, state: State, minCount: number): void {
    this.checkState(`a read on ${node}`, state);
    if (state.count >= minCount) return;
    this.fail("linearizability", `a read on ${node} saw ${state.count} commands, and began after ${minCount}`);
  }

  /** Checks that a state is the result of a prefix of the sequence. */
  checkState(holder: string, state: State): void {
    const expected = this.#states[state.count];
    if (state.hash === expected?.hash && state.index === expected.index && state.term === expected.term) return;
    this.fail("divergence", `${holder} has the state ${describe(state)} instead of ${describe(expected)}`);
  }

  /** Reports a violation. It is not thrown, because the node would catch it. */
  fail(check: string, message: string): void {
    this.#onViolation(new Violation(check, message));
  }

  #checkNotBoth(id: number): void {
    const reason = this.#refused.get(id);
    const state = this.#applied.get(id);
    if (reason === undefined || state === undefined) return;
    this.fail("exactly-once", `command ${id} failed as not done (${reason}), and ran at ${state.index}`);
  }
}
