/**
 * A record of every client write, independent of the system under test and of the linearizability checker. It is
 * compared with the stored values at the end of a run.
 *
 * @module
 */

/** The outcome of a write, as its client knows it. "open" means that the write is still in flight. */
export type WriteOutcome = "open" | "done" | "unknown" | "notDone";

interface Written {
  readonly token: string;
  readonly key: string;
  readonly kind: "put" | "append";
  outcome: WriteOutcome;
  /** Position in the order of completion. Infinity while the write is in flight. */
  endedAt: number;
}

/** Ends the value of every write, so that appended values can be split apart and `<1` is not mistaken for `<17`. */
const terminator = ";";

/**
 * All writes of a run. The value of each write contains a *token*: a unique string that identifies the write, such as
 * `<17`.
 */
export class Ledger {
  readonly #writes = new Map<string, Written>();
  /** Keys that were ever the target of a put, which may have overwritten earlier appends. */
  readonly #putKeys = new Set<string>();
  /** Every key that was written to. */
  readonly #keys = new Set<string>();
  #nextToken = 1;
  #ended = 0;

  /** Every key that was written to. */
  get keys(): readonly string[] {
    return [...this.#keys];
  }

  /** Number of completed writes. Callers pass this number to {@link problemOf} to identify a moment in the run. */
  get ended(): number {
    return this.#ended;
  }

  /** Number of writes started. */
  get size(): number {
    return this.#writes.size;
  }

  /** Records the start of a write and returns its token. */
  begin(key: string, kind: "put" | "append"): string {
    const token = `<${this.#nextToken++}`;
    this.#writes.set(token, { token, key, kind, outcome: "open", endedAt: Infinity });
    this.#keys.add(key);
    if (kind === "put") this.#putKeys.add(key);
    return token;
  }

  /** Returns the value to write: the token, followed by padding and the terminator. */
  value(token: string, paddingBytes: number): string {
    return `${token}${".".repeat(paddingBytes)}${terminator}`;
  }

  /** Records the outcome of a write. */
  end(token: string, outcome: WriteOutcome): void {
    const write = this.#writes.get(token);
    if (write === undefined) return;
    write.outcome = outcome;
    write.endedAt = ++this.#ended;
  }

  /**
   * Describes what is wrong with the final value of a key, or returns null. The argument `ended` is what {@link ended}
   * returned when the key's read started. A write that was acknowledged after that moment need not be visible.
   */
  problemOf(key: string, value: string, ended: number): string | null {
    const counts = new Map<string, number>();
    for (const part of value.split(terminator)) {
      const token = part.replace(/\.+$/, "");
      if (token !== "") counts.set(token, (counts.get(token) ?? 0) + 1);
    }
    for (const [token, count] of counts) {
      const write = this.#writes.get(token);
      if (write === undefined || write.key !== key) return `${key} holds ${token}, which was never written there`;
      if (count > 1) return `${key} holds ${write.kind} ${token} ${count} times`;
      if (write.outcome === "notDone") {
        return `${key} holds ${write.kind} ${token}, which was reported to the client as not applied`;
      }
    }
    if (this.#putKeys.has(key)) return null;
    for (const { token, outcome, endedAt, key: at } of this.#writes.values()) {
      if (at === key && outcome === "done" && endedAt <= ended && !counts.has(token)) {
        return `${key} lacks append ${token}, which was acknowledged`;
      }
    }
    return null;
  }
}
