/**
 * Checks that the calls of one Clerk took effect in the order in which they were made. Only that Clerk writes the keys,
 * and each write has its own token, so a value shows which writes came before a read.
 *
 * A write with an unknown outcome may take effect at any later time, or never. Nothing else is exempt.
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
}

/** Ends each token in a value. */
export const separator = ";";

/** What a key may hold after the calls so far. */
class KeyModel {
  /** The tokens of the acknowledged writes since the last acknowledged put or delete. */
  #tokens: string[] = [];
  /** Those of all acknowledged writes. */
  readonly #done: string[] = [];
  readonly #unknown = new Map<string, "put" | "append">();
  #mayBeDeleted = false;

  get mustExist(): boolean {
    return this.#tokens.length > 0 && !this.#mayBeDeleted;
  }

  get mayExist(): boolean {
    return this.#tokens.length + this.#unknown.size > 0;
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

/** Returns the first read that contradicts the order of `calls`, with the calls up to it; null if there is none. */
export function problemOf(calls: readonly EndedCall[]): string | null {
  const models = new Map<string, KeyModel>();
  const modelOf = (key: string): KeyModel => {
    const model = models.get(key) ?? new KeyModel();
    models.set(key, model);
    return model;
  };
  const apply = (step: Step, isDone: boolean): string | null => {
    if (step.kind === "count") {
      const minimum = step.keys.filter((key) => modelOf(key).mustExist).length;
      const maximum = step.keys.filter((key) => modelOf(key).mayExist).length;
      const isPossible = minimum <= step.count && step.count <= maximum;
      return isPossible
        ? null
        : `has counted ${step.count} keys, but the calls before it leave ${minimum} to ${maximum}`;
    }
    if (step.kind === "read") {
      const problem = modelOf(step.key).problem(step.value, step.mayLag === true);
      return problem && `has read ${step.key} as "${step.value}", but ${problem}`;
    }
    modelOf(step.key).write(step, isDone);
    return null;
  };
  for (const [at, { name, outcome, steps }] of calls.entries()) {
    for (const step of outcome === "notDone" ? [] : steps) {
      const problem = apply(step, outcome === "done");
      if (problem === null) continue;
      const around = calls.slice(Math.max(0, at - 12), at + 5).map((call) => `${call.name}: ${call.outcome}`);
      return `${name} ${problem}. The calls around it: ${around.join(", ")}`;
    }
  }
  return null;
}
