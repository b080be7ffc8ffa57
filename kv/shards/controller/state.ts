/**
 * The state of the controller, and how it recovers missing configurations.
 *
 * **A controller that was restored or recovered may lack the newest configurations**, although groups have already
 * applied them. If the controller accepted a change, two different configurations would have the same number. So it
 * accepts no change until it has queried the shard groups:
 * 1. The controller's leader opens a *question* by writing a key that the groups poll. The leader of each group writes
 *    an *answer*, which contains the group's configuration and its unfinished shard moves.
 * 2. The controller immediately adopts the newest configuration among the answers, so clients can find all shards
 *    again.
 * 3. When all groups have answered, the controller's leader reconstructs the missing configurations below the newest
 *    one, and closes the question. A group applies configurations one by one, so a group that was offline needs the
 *    missing ones to catch up. The reconstructed configurations may differ from the originals, but every unfinished
 *    move keeps its original configuration number.
 *
 * A group's servers are started with the addresses of one controller, and answer only that controller. Suppose that a
 * backup of the controller is restored at other addresses, as a test. That second controller gets no answers, so it
 * never accepts a change. A dead group cannot answer either. When an operator *gives up* such a group (declares it
 * permanently dead), the operator's client writes an empty answer for it.
 *
 * Recovery can finish without the answer of a running group in two cases. Either the group was given up although it was
 * only partitioned, or it joined in a configuration that no other group has seen. In both cases, rules 7 to 9 of
 * `shards/machine/moves.ts` keep a shard from getting two owners. But those rules apply only when a shard is fetched
 * from another group. The first groups of a store fetch nothing, because their shards start empty, so the rules do not
 * protect them. A controller that knows of no group therefore waits until an answer names at least one group.
 *
 * @module
 */
import { transactionOf } from "../../client/transactions/transaction.ts";
import { valueOf } from "../../state/entry.ts";
import type { Store } from "../../state/store.ts";
import type { Operation } from "../../operations/mod.ts";
import { endOfPrefix, type Value } from "../../values.ts";
import {
  answerFrom,
  answerPrefix,
  type AnswerWrite,
  doneText,
  type GroupAnswer,
  keyOf,
  latestKey,
  putOf,
  questionKey,
  writeOf,
} from "./configurations.ts";
import { firstConfiguration, type GroupId, groupsOf, isGivenUp, noGroup, type ShardConfiguration } from "../config.ts";
import { configurationFromCbor } from "../config_codec.ts";
import { configurationsBetween } from "./reconstruction.ts";
import { decodeCbor } from "../../../raft/common/encoding/cbor.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";
import type { Refusal } from "../../../raft/wire/reply.ts";

interface ControllerStateOptions {
  /** Returns the store of this server. */
  readonly store: () => Pick<Store, "read" | "entries">;
  /** Returns the id of the controller's cluster, and whether it was restored or recovered from another cluster. */
  readonly cluster: () => { readonly id: string; readonly isContinuation: boolean };
}

/** Minimum time that a question stays open, in milliseconds, so that every running group sees it. */
const minAskingMs = 2_000;

const thresholds = defineThresholds("controller", {
  /** Maximum bytes of configurations in one transaction. */
  maxTransactionBytes: { normal: 256 * 1024, tiny: 64 },
  /** Limit per transaction on the number of configurations written, and on the number of answers deleted. */
  maxTransactionWrites: { normal: 100, tiny: 1 },
});

/** The state of the controller, as seen by one of its servers. */
export class ControllerState {
  readonly #options: ControllerStateOptions;

  constructor(options: ControllerStateOptions) {
    this.#options = options;
  }

  /** The newest configuration; null if there is none. */
  get latest(): ShardConfiguration | null {
    const text = this.latestNumber;
    if (text === "") return null;
    const found = this.at(Number(text));
    if (found === null) throw new Error(`configuration ${text} is the newest, but it is missing`);
    return found;
  }

  /** The number of the newest configuration, as a string; empty if there is none. */
  get latestNumber(): string {
    return String(this.#read(latestKey));
  }

  /** Returns the configuration with this number; null if it is missing. */
  at(number: number): ShardConfiguration | null {
    const value = this.#read(keyOf(number));
    return typeof value === "string" ? null : configurationFromCbor(decodeCbor(value));
  }

  /** Whether the controller is querying the groups, or is about to. It accepts no change during that time. */
  get isAsking(): boolean {
    const question = String(this.#read(questionKey));
    const { id, isContinuation } = this.#options.cluster();
    if (question === `${id}${doneText}`) return false;
    return question !== "" || isContinuation;
  }

  /** The reason why changes must wait, or null if changes are accepted. */
  get refusal(): Refusal | null {
    if (!this.isAsking) return null;
    const message =
      "this controller was restored or recovered, and may lack configurations. It accepts changes once its groups " +
      `have reported their configurations: ${this.#whyStillAsking()}`;
    return { kind: "unavailable", message };
  }

  #whyStillAsking(): string {
    if (!this.#knowsGroups) {
      return "it knows of no group yet. Start the groups' servers; if no group has ever joined, start the controller on empty directories";
    }
    const silent = this.#silentGroups(this.#answers());
    if (silent.length === 0) return "this takes a few seconds";
    return `waiting for group ${silent.join(", ")}. Start its servers, or give it up if its disks are lost`;
  }

  /**
   * Whether any group is known to have joined. Until then, recovery must not finish. The first groups of a store do not
   * fetch their shards from another group, so no other group has a record that they own those shards. If recovery
   * finished without the answers of the first groups, the controller would assign their shards a second time.
   */
  get #knowsGroups(): boolean {
    return Object.keys(this.latest?.known ?? {}).length > 0;
  }

  /**
   * Returns the next recovery step; null if there is none, or if groups must answer first. `askingMs` is how long the
   * question has been open.
   */
  nextStep(askingMs: number): Operation | null {
    if (!this.isAsking) return null;
    const { id } = this.#options.cluster();
    if (this.#read(questionKey) !== id) return { kind: "put", key: questionKey, value: id };
    const answers = this.#answers();
    const { latest } = this;
    const [newest = null] = reportedConfigurations(answers).sort((left, right) => right.number - left.number);
    const latestNumber = latest?.number ?? -1;
    if (newest !== null && newest.number > latestNumber) return transactionOf(writeOf(newest, latestNumber));
    if (latest === null || !this.#knowsGroups || this.#silentGroups(answers).length > 0) return null;
    // There may be groups that are unknown to this controller and have newer configurations. Give them time to answer.
    if (askingMs < minAskingMs) return null;
    const missing = this.#missing(latest, answers);
    const compare = [{ key: latestKey, value: String(latest.number) }];
    if (missing.length > 0) return transactionOf({ compare, then: missing });
    const done = { kind: "put", key: questionKey, value: `${id}${doneText}` } as const;
    const rest = [...answers.keys()].slice(0, thresholds.maxTransactionWrites);
    const deletes = rest.map((group) => ({ kind: "delete", key: `${answerPrefix}${group}` }) as const);
    return transactionOf({ compare, then: [done, ...deletes] });
  }

  #read(key: string): Value {
    return this.#options.store().read(key).value;
  }

  /** The answers to the current question, by group. */
  #answers(): ReadonlyMap<GroupId, GroupAnswer> {
    const answers = new Map<GroupId, GroupAnswer>();
    const { id } = this.#options.cluster();
    const store = this.latest?.store;
    for (const [key, entry] of this.#options.store().entries.range(answerPrefix, endOfPrefix(answerPrefix))) {
      const value = valueOf(entry);
      const answer = typeof value === "string" ? null : answerFrom(value);
      if (answer?.clusterId !== id) continue;
      if (answer.configuration !== null && store !== undefined && answer.configuration.store !== store) continue;
      answers.set(Number(key.slice(answerPrefix.length)), answer);
    }
    return answers;
  }

  /** Returns the groups whose answers are missing. */
  #silentGroups(answers: ReadonlyMap<GroupId, GroupAnswer>): GroupId[] {
    const { latest } = this;
    if (latest === null) return [];
    const required = new Set(latest.abandoned ?? groupsOf(latest));
    if (this.#gapUnder(latest.number) !== null) {
      // A group that has left must answer too if another group is waiting for one of its shards.
      for (const { moves } of answers.values()) for (const { from } of moves) required.add(from);
      // If a group is behind, it will apply the reconstructed configurations. These configurations must then contain
      // every unfinished move. Any group, even one that has left, may have recorded such a move, so all groups must
      // answer.
      const isBehind = (group: GroupId): boolean => {
        const { configuration = null } = answers.get(group) ?? {};
        return configuration !== null && configuration.number < latest.number;
      };
      const all = Object.keys(latest.known).map(Number);
      if (all.some(isBehind)) {
        for (const group of all) required.add(group);
      }
    }
    return [...required].filter((group) => group !== noGroup && !answers.has(group) && !isGivenUp(latest, group));
  }

  /**
   * Finds the highest gap in the numbers of the stored configurations, and returns the numbers on either side of it.
   * For example, if 0, 1, 4 and 5 are stored, `below` is 1 and `above` is 4. `below` is null if the gap starts at 0.
   * Returns null if there is no gap.
   */
  #gapUnder(latest: number): { readonly below: number | null; readonly above: number } | null {
    const exists = (number: number): boolean => this.#read(keyOf(number)) !== "";
    let above = latest;
    while (above > 0 && exists(above - 1)) above--;
    if (above === 0) return null;
    let below = above - 2;
    while (below >= 0 && !exists(below)) below--;
    return { below: below < 0 ? null : below, above };
  }

  /** Returns the writes that fill the highest gap from its lower end, as many as fit in one transaction. */
  #missing(latest: ShardConfiguration, answers: ReadonlyMap<GroupId, GroupAnswer>): AnswerWrite[] {
    const gap = this.#gapUnder(latest.number);
    if (gap === null) return [];
    if (gap.below === null) return [putOf(firstConfiguration(latest.shards.length, latest.store, latest.hashTags))];
    const below = this.at(gap.below);
    const above = this.at(gap.above);
    if (below === null || above === null) return [];
    // Prefer a configuration that a group has reported: it is the original.
    const [next = above] = reportedConfigurations(answers)
      .filter(({ number }) => below.number < number && number < above.number)
      .sort((left, right) => left.number - right.number);
    if (next.number === below.number + 1) return [putOf(next)];
    const writes: AnswerWrite[] = [];
    let bytes = 0;
    const moves = [...answers.values()].flatMap((answer) => answer.moves);
    for (const one of configurationsBetween(below, next, moves, thresholds.maxTransactionWrites)) {
      const write = putOf(one);
      bytes += write.value.length;
      if (writes.length > 0 && bytes > thresholds.maxTransactionBytes) break;
      writes.push(write);
    }
    return writes;
  }
}

/** Returns the configurations that the answers contain. */
function reportedConfigurations(answers: ReadonlyMap<GroupId, GroupAnswer>): ShardConfiguration[] {
  return [...answers.values()].flatMap(({ configuration }) => configuration ?? []);
}
