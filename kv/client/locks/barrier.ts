/**
 * A barrier lets several programs start and finish together. It is the "double barrier" of the ZooKeeper and etcd
 * recipes. A barrier can be reused. Each use is called a *round*: all participants enter, the barrier opens, all
 * participants leave, and the barrier closes.
 *
 * | key | meaning |
 * |---|---|
 * | `barrier/NAME/in/ID` | a participant that has entered and not left |
 * | `barrier/NAME/open` | created once all participants have entered, deleted once all have left; its value identifies the round |
 *
 * No participant enters while the barrier is open, so rounds do not overlap. A delayed request from one round cannot
 * open or close the barrier in the next round, because both requests are conditional. Opening requires that the
 * sender's `in` key still exists. Closing requires that the `open` key still has the value of the sender's round.
 *
 * @module
 */
import { checks } from "../checks.ts";
import type { Clerk } from "../clerk.ts";
import { assertClerk, coreOf } from "../core.ts";
import { ClerkError, invalidArgument } from "../errors.ts";
import type { CallOptions } from "../options.ts";
import { poll } from "../shared_time.ts";
import { key as keyLimits } from "../../operations/operation.ts";
import { textProblem } from "../../../raft/common/encoding/fields.ts";
import { quote } from "../../../raft/common/encoding/truncate.ts";
import { refuseOptions } from "../../../raft/common/arguments.ts";

/** Timeout, in milliseconds, for deleting the participant's key after {@link Barrier.enter} has failed. */
const withdrawTimeoutMs = 5_000;

/**
 * One participant of a barrier.
 *
 * If a participant dies between entering and leaving, the others wait for it indefinitely. To recover from that, pass a
 * timeout to {@link leave}, and call {@link clear} when a participant is known to be dead.
 *
 * @example Two programs start and finish together
 * ```ts
 * import { Barrier, KvServer } from "@balsa/balsa";
 *
 * await using server = await KvServer.inMemory();
 * async function program(name: string): Promise<string> {
 *   await using clerk = server.clerk();
 *   const barrier = new Barrier(clerk, "race", 2);
 *   await barrier.enter({ timeoutMs: 5000 }); // Both are here.
 *   const work = `${name} works`;
 *   await barrier.leave({ timeoutMs: 5000 }); // Both are done.
 *   return work;
 * }
 * console.log(await Promise.all([program("a"), program("b")])); // [ "a works", "b works" ]
 * ```
 */
export class Barrier {
  /** The name of the barrier. */
  readonly name: string;
  /** The number of participants that must enter. */
  readonly participants: number;
  readonly #clerk: Clerk;
  readonly #id: string;
  /**
   * The id of the round that this participant has entered (the value of the `open` key); null if it has not entered.
   */
  #round: string | null = null;

  /** Creates a participant of the barrier `name`. The barrier opens when `participants` participants have entered. */
  constructor(clerk: Clerk, name: string, participants: number) {
    refuseOptions("new Barrier()", arguments[3], invalidArgument);
    assertClerk("new Barrier()", clerk);
    const problem = textProblem(name, { ...keyLimits, name: "the name" });
    if (problem !== null) throw new ClerkError("invalid", `Cannot create a barrier: ${problem}`);
    if (!Number.isSafeInteger(participants) || participants < 1) {
      const text = `Cannot create a barrier for ${participants} participants: use a positive integer`;
      throw new ClerkError("invalid", text);
    }
    this.#clerk = clerk;
    this.name = name;
    this.participants = participants;
    this.#id = Math.floor(clerk.random.next() * 2 ** 48).toString(16).padStart(12, "0");
  }

  /**
   * Enters the barrier and waits for the other participants. Waits indefinitely unless `timeoutMs` is set.
   *
   * On failure, rejects with a {@link ClerkError}, for example with the code "timeout". If the code is "unknown", this
   * participant may have entered. With any other code, it has not entered.
   */
  async enter(options: CallOptions = {}): Promise<void> {
    checks.call.assert("enter()", options);
    if (this.#round !== null) throw this.#invalid("enter", "this participant has already entered; leave first");
    const attempt = `enter barrier ${quote(this.name)}`;
    const timeoutReason = "the other participants have not entered";
    let hasEntered = false;
    try {
      this.#round = await poll(coreOf(this.#clerk), { ...options, attempt, timeoutReason }, async (limits) => {
        // If the previous round is still open, wait until it closes.
        if (!hasEntered) hasEntered = await this.#tryEnter(limits);
        return hasEntered ? await this.#roundIfOpen(limits) : undefined;
      });
    } catch (error) {
      this.#round = await this.#withdraw(error);
    }
  }

  /**
   * Leaves the barrier and waits for the other participants to leave. The timeout works as in {@link enter}. If this
   * method rejects, call it again.
   */
  async leave(options: CallOptions = {}): Promise<void> {
    checks.call.assert("leave()", options);
    const round = this.#round;
    if (round === null) throw this.#invalid("leave", "this participant has not entered");
    const attempt = `leave barrier ${quote(this.name)}`;
    const timeoutReason = "the other participants have not left";
    let hasLeft = false;
    await poll(coreOf(this.#clerk), { ...options, attempt, timeoutReason }, async (limits) => {
      if (!hasLeft) await this.#clerk.delete(this.#ownKey, limits);
      hasLeft = true;
      if (await this.#clerk.get(this.#openKey, limits) !== round) return true;
      if (await this.#count(limits) > 0) return undefined;
      await this.#clerk.transaction({
        compare: [{ key: this.#openKey, value: round }],
        then: [{ kind: "delete", key: this.#openKey }],
      }, limits);
      return true;
    });
    this.#round = null;
  }

  /**
   * Deletes the barrier's keys, which removes all participants. Pending calls of {@link enter} keep waiting until the
   * barrier next opens.
   */
  async clear(options: CallOptions = {}): Promise<void> {
    checks.call.assert("clear()", options);
    await this.#clerk.deletePrefix(this.#prefix, options);
    this.#round = null;
  }

  get #prefix(): string {
    return `barrier/${this.name}/`;
  }

  get #openKey(): string {
    return `${this.#prefix}open`;
  }

  get #ownKey(): string {
    return `${this.#prefix}in/${this.#id}`;
  }

  #count(limits: CallOptions): Promise<number> {
    return this.#clerk.count({ prefix: `${this.#prefix}in/`, ...limits });
  }

  /** Enters unless the barrier is open. Returns whether this participant entered. */
  #tryEnter(limits: CallOptions): Promise<boolean> {
    return this.#clerk.transaction({
      compare: [{ key: this.#openKey, absent: true }],
      then: [{ kind: "put", key: this.#ownKey, value: "" }],
    }, limits);
  }

  /**
   * Opens the barrier if all participants have entered. Returns the round's id, or undefined while the barrier is
   * closed.
   */
  async #roundIfOpen(limits: CallOptions): Promise<string | undefined> {
    const round = await this.#clerk.get(this.#openKey, limits);
    if (round !== "") return round;
    if (await this.#count(limits) < this.participants) return undefined;
    await this.#clerk.transaction({
      compare: [{ key: this.#openKey, absent: true }, { key: this.#ownKey, value: "" }],
      then: [{ kind: "put", key: this.#openKey, value: `${this.#id} ${this.#clerk.random.next()}` }],
    }, limits);
    return await this.#clerk.get(this.#openKey, limits) || undefined;
  }

  /**
   * Removes this participant after `enter` has failed, and rethrows `failure`. However, the barrier may have opened in
   * the meantime, with this participant inside. This method then returns the round's id, and `enter` succeeds after
   * all.
   */
  async #withdraw(failure: unknown): Promise<string> {
    const limits = { timeoutMs: withdrawTimeoutMs };
    if (failure instanceof ClerkError && failure.code === "invalid") throw failure;
    try {
      const hasLeft = await this.#clerk.transaction({
        compare: [{ key: this.#openKey, absent: true }],
        then: [{ kind: "delete", key: this.#ownKey }],
      }, limits);
      const round = hasLeft ? "" : await this.#clerk.get(this.#openKey, limits);
      const { version } = await this.#clerk.getWithVersion(this.#ownKey, limits);
      if (round !== "" && version > 0) return round;
    } catch (error) {
      const text = `Cannot enter barrier ${quote(this.name)}: it is unknown whether this participant has entered`;
      throw new ClerkError("unknown", text, { cause: error });
    }
    throw failure;
  }

  #invalid(attempt: string, reason: string): ClerkError {
    return new ClerkError("invalid", `Cannot ${attempt} barrier ${quote(this.name)}: ${reason}`);
  }
}
