/**
 * Checks that the calls of one Clerk took effect in the order in which they were made. Only that Clerk writes the keys,
 * and each write has its own token, so a value shows which writes came before a read.
 *
 * A write with an unknown outcome may take effect at any later time, or never. A range or a count may also see the
 * writes that were made while it was pending, up to the next `deletePrefix`. Nothing else is exempt.
 *
 * @module
 */

/** What a call has done to one key. A call may have several steps. */
export type Step =
  | { readonly kind: "put" | "append"; readonly key: string; readonly token: string }
  | { readonly kind: "delete"; readonly key: string }
  /** `mayLag` is for a stale read in an outage, which may miss earlier writes. */
  | { readonly kind: "read"; readonly key: string; readonly value: string; readonly mayLag?: boolean }
  | { readonly kind: "count"; readonly keys: readonly string[]; readonly count: number };

/** A call that has ended. One that has failed has no steps that read. */
export interface EndedCall {
  readonly name: string;
  readonly outcome: "done" | "notDone" | "unknown";
  readonly steps: readonly Step[];
  /** For a range or a count: how many further calls were made before it ended. */
  readonly callsMeanwhile?: number;
  /** Whether it is a `deletePrefix`. */
  readonly followsRanges?: boolean;
}

/** Ends each token in a value. */
export const separator = ";";

/** What a key may hold after the calls so far. */
class KeyModel {
  /** The tokens of the acknowledged writes since the last acknowledged put or delete. */
  #tokens: string[] = [];
  /** Those of all acknowledged writes. */
  #done: string[] = [];
  #unknown = new Map<string, "put" | "append">();
  #mayBeDeleted = false;

  get mustExist(): boolean {
    return this.#tokens.length > 0 && !this.#mayBeDeleted;
  }

  get mayExist(): boolean {
    return this.#tokens.length + this.#unknown.size > 0;
  }

  copy(): KeyModel {
    const copy = new KeyModel();
    copy.#tokens = [...this.#tokens];
    copy.#done = [...this.#done];
    copy.#unknown = new Map(this.#unknown);
    copy.#mayBeDeleted = this.#mayBeDeleted;
    return copy;
  }

  write(step: Exclude<Step, { kind: "read" | "count" }>, isDone: boolean): void {
    if (!isDone) {
      if (step.kind === "delete") this.#mayBeDeleted = true;
      else this.#unknown.set(step.token, step.kind);
      return;
    }
    if (step.kind !== "append") this.#tokens = [];
    if (step.kind === "delete") return;
    this.#tokens.push(step.token);
    this.#done.push(step.token);
  }

  /** Returns why a read cannot have found `value`, or null. */
  problem(value: string, mayLag: boolean): string | null {
    const all = value.split(separator).slice(0, -1);
    const found = all.filter((token) => !this.#unknown.has(token));
    const stray = found.find((token) => !this.#done.includes(token));
    if (stray !== undefined) return `write ${stray} was made later, or was not done`;
    if (mayLag) {
      const start = this.#done.indexOf(found[0] ?? "");
      return found.every((token, at) => token === this.#done[start + at]) ? null : "those writes had another order";
    }
    const mayBeCut = this.#mayBeDeleted || this.#unknown.get(all[0] ?? "") === "put";
    const expected = mayBeCut ? this.#tokens.slice(Math.max(0, this.#tokens.length - found.length)) : this.#tokens;
    return found.join() === expected.join() ? null : `the calls before it leave "${this.#tokens.join(separator)}"`;
  }
}

/** Yields what a key may hold before the calls `later`, and after each of them. */
function* statesOf(key: string, earlier: KeyModel, later: readonly EndedCall[]): Generator<KeyModel> {
  const model = earlier.copy();
  yield model;
  for (const { outcome, steps } of later) {
    for (const step of outcome === "notDone" ? [] : steps) {
      if (step.kind === "read" || step.kind === "count" || step.key !== key) continue;
      model.write(step, outcome === "done");
      yield model;
    }
  }
}

/** Returns the later calls whose writes a call may see. */
function visibleAfter(calls: readonly EndedCall[], at: number): EndedCall[] {
  const later = calls.slice(at + 1, at + 1 + (calls[at]?.callsMeanwhile ?? 0));
  const end = later.findIndex(({ followsRanges, outcome }) => followsRanges && outcome === "done");
  return end === -1 ? later : later.slice(0, end);
}

/** Returns the first read that contradicts the order of `calls`, with the calls up to it; null if there is none. */
export function problemOf(calls: readonly EndedCall[]): string | null {
  const models = new Map<string, KeyModel>();
  const modelOf = (key: string): KeyModel => {
    const model = models.get(key) ?? new KeyModel();
    models.set(key, model);
    return model;
  };
  const apply = (step: Step, isDone: boolean, later: readonly EndedCall[]): string | null => {
    const states = (key: string): Generator<KeyModel> => statesOf(key, modelOf(key), later);
    if (step.kind === "count") {
      const minimum = step.keys.filter((key) => states(key).every(({ mustExist }) => mustExist)).length;
      const maximum = step.keys.filter((key) => states(key).some(({ mayExist }) => mayExist)).length;
      const isPossible = minimum <= step.count && step.count <= maximum;
      return isPossible ? null : `has counted ${step.count} keys, but the calls leave ${minimum} to ${maximum}`;
    }
    if (step.kind === "read") {
      const problems = states(step.key).map((model) => model.problem(step.value, step.mayLag === true)).toArray();
      return problems.includes(null) ? null : `has read ${step.key} as "${step.value}", but ${problems[0]}`;
    }
    modelOf(step.key).write(step, isDone);
    return null;
  };
  for (const [at, { name, outcome, steps }] of calls.entries()) {
    for (const step of outcome === "notDone" ? [] : steps) {
      const problem = apply(step, outcome === "done", visibleAfter(calls, at));
      if (problem === null) continue;
      const around = calls.slice(Math.max(0, at - 12), at + 5).map((call) => `${call.name}: ${call.outcome}`);
      return `${name} ${problem}. The calls around it: ${around.join(", ")}`;
    }
  }
  return null;
}
