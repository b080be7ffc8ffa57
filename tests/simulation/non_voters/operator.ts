/**
 * An operator who adds non-voters, replaces their disks, moves, promotes and removes them, all through the published
 * client. A node that has left or votes is added as a non-voter again. All three kinds of runs share this operator:
 * those of a single cluster, of the sharded store, and of the crossings.
 *
 * @module
 */
import { type Member, type MembersClient, MembersError } from "../../../raft/members/client.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import { until } from "../../support/until.ts";
import { Violation } from "../checks/violation.ts";

/** What the operator counts. */
export const nonVoterEvents = [
  "non-voter added",
  "non-voter promoted",
  "non-voter removed",
  "non-voter's disk replaced",
  "non-voter moved",
] as const;

/** One of {@link nonVoterEvents}. */
export type NonVoterEvent = typeof nonVoterEvents[number];

/** What changes when a node is restarted. */
export interface Replacement {
  readonly hasNewDisk: boolean;
  readonly hasNewAddress: boolean;
}

/** The machines that the operator works on. */
export interface NonVoterHost {
  /** The nodes that join as non-voters. */
  names(): readonly string[];
  addressOf(name: string): string;
  /** Returns a client for the cluster of a node. */
  members(name: string, timeoutMs: number): MembersClient;
  /** Restarts a node. Returns false, and does nothing, if its cluster may depend on it. */
  replace(name: string, replacement: Replacement): boolean;
  /** Restarts a node that asks for another `--join`. Only a host whose voters move needs it. */
  followAdvice?(name: string): void;
  count(event: NonVoterEvent): void;
}

/** Mean pause between two actions on one node, and the timeout of a command, in milliseconds. */
const meanPauseMs = 1_500;
const commandTimeoutMs = 3_000;

/** Without faults, a node must be a non-voter that has caught up within this time, in milliseconds. */
const settleMs = 30_000;

export class NonVoterOperator {
  readonly #simulation: Simulation;
  readonly #host: NonVoterHost;
  readonly #random: SeededRandom;
  /** The nodes that may vote or be promoted, as far as this operator's commands go. */
  readonly #promoted = new Set<string>();
  /** The nodes for which a command is in flight. */
  readonly #busy = new Map<string, Promise<void>>();
  /** Identifies the current period of activity; null between two. */
  #period: object | null = null;

  constructor(simulation: Simulation, host: NonVoterHost) {
    this.#simulation = simulation;
    this.#host = host;
    this.#random = simulation.random.stream("operator of non-voters");
  }

  /** Whether the promotion of a node was ever requested. */
  wasPromoted(name: string): boolean {
    return this.#promoted.has(name);
  }

  /** Acts at random until {@link stop} is called. */
  start({ promotes }: { readonly promotes: boolean }): void {
    const period = this.#period = {};
    const { scheduler } = this.#simulation;
    const next = (): void => {
      const names = this.#host.names();
      if (this.#period !== period || names.length === 0) return;
      const name = this.#random.pick(names);
      if (!this.#busy.has(name)) {
        const acting = this.#act(name, promotes).catch(ignoreRefusal).catch((error) => scheduler.fail(error));
        this.#busy.set(name, acting.finally(() => this.#busy.delete(name)));
      }
      scheduler.after(this.#random.between(0, 2 * meanPauseMs / names.length), next);
    };
    next();
  }

  /** Starts no further action, and restarts no further node. */
  stop(): void {
    this.#period = null;
  }

  /** Makes all nodes non-voters that have caught up. Call it without faults. */
  async settle(): Promise<void> {
    await Promise.all(this.#busy.values());
    for (const name of this.#host.names()) await this.#settle(name);
  }

  /** Waits until the leader of the group of `name` hears all members. It refuses a change while it hears too few. */
  async untilAllHeard(name: string): Promise<void> {
    const hearsAll = async (): Promise<boolean> => {
      const { members } = await this.#host.members(name, settleMs).list();
      return members.every((member) => member.isHeard);
    };
    const options = { clock: this.#simulation.clock, timeoutMs: settleMs, intervalMs: 100 };
    await until("the leader to hear all members", hearsAll, options);
  }

  /** Promotes a node. Rejects with a `MembersError` unless it votes within `timeoutMs`. */
  async promote(name: string, timeoutMs = settleMs): Promise<void> {
    this.#promoted.add(name);
    this.#note(`promotes ${name}`);
    await this.#host.members(name, timeoutMs).promote(name);
    this.#host.count("non-voter promoted");
  }

  async #settle(name: string): Promise<void> {
    const deadlineMs = this.#simulation.nowMs + settleMs;
    let problem = "";
    while (this.#simulation.nowMs < deadlineMs) {
      // Its group may have been given up.
      if (!this.#host.names().includes(name)) return;
      this.#host.followAdvice?.(name);
      try {
        const { members, commitIndex } = await this.#host.members(name, commandTimeoutMs).list();
        const row = members.find((member) => member.name === name);
        problem = `the members are ${JSON.stringify(members)}`;
        if (!this.#isInPlace(row)) await this.#putInPlace(name, row);
        else if (row?.isHeard === true && await this.#reaches(name, commitIndex)) return;
      } catch (error) {
        ignoreRefusal(error);
        problem = String(error);
      }
      await this.#simulation.sleep(100);
    }
    throw new Violation("convergence", `waited ${settleMs} ms for ${name} to be a current non-voter: ${problem}`);
  }

  async #reaches(name: string, index: number): Promise<boolean> {
    await this.#simulation.sleep(200);
    const { members } = await this.#host.members(name, commandTimeoutMs).list();
    return members.some((member) => member.name === name && this.#isInPlace(member) && member.matchIndex >= index);
  }

  async #act(name: string, promotes: boolean): Promise<void> {
    const period = this.#period;
    const { members } = await this.#host.members(name, commandTimeoutMs).list();
    if (this.#period !== period) return;
    const row = members.find((member) => member.name === name);
    if (!this.#isInPlace(row)) return await this.#putInPlace(name, row);
    switch (this.#random.pick(["promote", "remove", "disk", "address", "both", "wait", "wait", "wait"] as const)) {
      case "promote":
        return promotes ? await this.promote(name, commandTimeoutMs) : undefined;
      case "remove":
        return await this.#remove(name);
      case "disk":
        return this.#replace(name, { hasNewDisk: true, hasNewAddress: false });
      case "address":
        return this.#replace(name, { hasNewDisk: false, hasNewAddress: true });
      case "both":
        return this.#replace(name, { hasNewDisk: true, hasNewAddress: true });
      case "wait":
    }
  }

  #isInPlace(row: Member | undefined): boolean {
    return row?.isNonVoter === true && row.address === this.#host.addressOf(row.name);
  }

  /** Takes the next step that makes a node a non-voter at its current address. */
  async #putInPlace(name: string, row: Member | undefined): Promise<void> {
    if (row !== undefined && row.isNonVoter !== true) return await this.#remove(name);
    const members = this.#host.members(name, commandTimeoutMs);
    const address = this.#host.addressOf(name);
    this.#note(`${row === undefined ? "adds" : "moves"} ${name} at ${address}`);
    if (row !== undefined) return await members.move(name, address);
    await members.add(name, address, { voter: false });
    this.#host.count("non-voter added");
  }

  async #remove(name: string): Promise<void> {
    this.#note(`removes ${name}`);
    await this.#host.members(name, commandTimeoutMs).remove(name);
    this.#host.count("non-voter removed");
  }

  #replace(name: string, replacement: Replacement): void {
    if (!this.#host.replace(name, replacement)) return;
    this.#note(`has restarted ${name}: ${JSON.stringify(replacement)}`);
    if (replacement.hasNewDisk) this.#host.count("non-voter's disk replaced");
    if (replacement.hasNewAddress) this.#host.count("non-voter moved");
  }

  #note(text: string): void {
    this.#simulation.trace.line(this.#simulation.nowMs, `the operator of non-voters ${text}`);
  }
}

/** Under faults, any command may be refused or time out. */
function ignoreRefusal(error: unknown): void {
  if (!(error instanceof MembersError)) throw error;
}
