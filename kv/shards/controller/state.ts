/**
 * The server side of the controller: which requests it accepts, and how it recovers missing configurations.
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
 * `shards/machine/machine.ts` keep a shard from getting two owners. But those rules apply only when a shard is fetched
 * from another group. The first groups of a store fetch nothing, because their shards start empty, so the rules do not
 * protect them. A controller that knows of no group therefore waits until an answer names at least one group.
 *
 * @module
 */
import { transactionOf } from "../../client/transaction.ts";
import type { Store } from "../../state/store.ts";
import { type Operation, operations } from "../../operations/mod.ts";
import type { KvQuery } from "../../operations/queries.ts";
import { endOfPrefix, type Value, valuesEqual } from "../../values.ts";
import { hashTagsSince } from "../../version.ts";
import {
  answerFrom,
  answerOf,
  answerPrefix,
  type AnswerWrite,
  doneText,
  type GroupAnswer,
  keyOf,
  latestKey,
  prefix,
  questionKey,
  recoveryOf,
  type UnfinishedMove,
  writeOf,
} from "./configurations.ts";
import {
  configurationFromCbor,
  configurationToCbor,
  firstConfiguration,
  type GroupId,
  type Groups,
  groupsOf,
  isGivenUp,
  type KnownGroup,
  noGroup,
  type ShardConfiguration,
  successorProblem,
  tokensElsewhere,
} from "../config.ts";
import { CborError, decodeCbor, encodeCbor } from "../../../raft/encoding/cbor.ts";
import { CborWriter } from "../../../raft/encoding/cbor_writer.ts";
import { ShapeError } from "../../../raft/encoding/fields.ts";
import type { Clock, Timer } from "../../../raft/ports/clock.ts";
import { defineThresholds } from "../../../raft/hooks/thresholds.ts";
import type { ServiceRequest } from "../../../raft/service/protocol.ts";
import type { Refusal } from "../../../raft/wire/reply.ts";
import type { ServiceRules } from "../../../raft/service/server/server.ts";
import { TokenTable } from "../../../raft/service/tokens.ts";

/**
 * Reconstructs the configurations between `below` and `above`, and returns the first `limit` of them. Each of the
 * unfinished `moves` is placed at the configuration number that the groups have recorded for it.
 *
 * All other moves are either complete, or have been applied by neither the old nor the new owner. Their original
 * configuration numbers are unknown, so they are placed as early as possible. If a completed move were placed too late,
 * the new owner could be at a configuration that still lists the old owner.
 */
export function configurationsBetween(
  below: ShardConfiguration,
  above: ShardConfiguration,
  moves: readonly UnfinishedMove[],
  limit = Infinity,
): ShardConfiguration[] {
  const count = Math.min(limit, above.number - below.number - 1);
  const rows = Array.from({ length: count }, () => [...above.abandoned ?? above.shards]);
  const isBetween = ({ at }: UnfinishedMove): boolean => below.number < at && at <= above.number;
  const byShard = Map.groupBy(moves.filter(isBetween), ({ shard }) => shard);
  for (const [shard, own] of byShard) {
    let from = 0;
    for (const move of own.sort((left, right) => left.at - right.at)) {
      const position = move.at - below.number - 1;
      for (const row of rows.slice(from, position)) row[shard] = move.from;
      const row = rows[position];
      if (row !== undefined && move.to !== noGroup) row[shard] = move.to;
      from = Math.max(from, move.to === noGroup ? position : position + 1);
    }
  }
  return rows.map((shards, position) => configurationOf(below.number + 1 + position, shards, above));
}

/** Returns a configuration with these owners; all other fields come from a later configuration. */
function configurationOf(number: number, shards: readonly GroupId[], later: ShardConfiguration): ShardConfiguration {
  const known: Record<GroupId, KnownGroup> = {};
  for (const [group, one] of Object.entries(later.known)) {
    known[Number(group)] = one.givenUpAt > number ? { ...one, givenUpAt: 0 } : one;
  }
  const groups: Record<GroupId, readonly string[]> = {};
  for (const group of [...groupsOf(later), ...shards]) {
    if (group !== noGroup) groups[group] = known[group]?.servers ?? [];
  }
  return { ...later, number, shards, groups: groups as Groups, known, abandoned: null };
}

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
    const text = String(this.#read(latestKey));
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
    return question !== `${id}${doneText}` && (question !== "" || isContinuation);
  }

  /** The reason why changes must wait, or null if changes are accepted. */
  get refusal(): Refusal | null {
    if (!this.isAsking) return null;
    const silent = this.#silentGroups(this.#answers());
    const next = !this.#knowsGroups
      ? "it knows of no group yet. Start the groups' servers; if no group has ever joined, start the controller on empty directories"
      : silent.length > 0
      ? `waiting for group ${silent.join(", ")}. Start its servers, or give it up if its disks are lost`
      : "this takes a few seconds";
    const message =
      "this controller was restored or recovered, and may lack configurations. It accepts changes once its groups " +
      `have reported their configurations: ${next}`;
    return { kind: "unavailable", message };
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
    if (newest !== null && newest.number > (latest?.number ?? -1)) {
      const compare = latest === null
        ? { key: latestKey, absent: true as const }
        : { key: latestKey, value: String(latest.number) };
      return transactionOf({
        compare: [compare],
        then: [putOf(newest), { kind: "put", key: latestKey, value: String(newest.number) }],
      });
    }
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
    const [{ id }, store] = [this.#options.cluster(), this.latest?.store];
    for (const [key, { value }] of this.#options.store().entries.range(answerPrefix, endOfPrefix(answerPrefix))) {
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
      if (all.some(isBehind)) { for (const group of all) required.add(group); }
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
    const [below, above] = [this.at(gap.below), this.at(gap.above)];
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

function putOf(configuration: ShardConfiguration): AnswerWrite {
  return { kind: "put", key: keyOf(configuration.number), value: encodeCbor(configurationToCbor(configuration)) };
}

/** Interval between two polls of a {@link ControllerRecovery}, in milliseconds. */
const pollMs = 100;

interface ControllerRecoveryOptions {
  readonly state: ControllerState;
  /** Whether this server leads the controller. */
  readonly isLeader: () => boolean;
  /** Proposes an operation. */
  readonly propose: (operation: Operation, onEnded: () => void) => void;
  readonly clock: Clock;
}

/** Drives the recovery of the controller while this server is its leader. */
export class ControllerRecovery {
  readonly #options: ControllerRecoveryOptions;
  #timer: Timer;
  #isProposing = false;
  /** When this server started querying the groups, in monotonic milliseconds; null while it is not querying. */
  #askingSinceMs: number | null = null;

  /** Starts polling immediately. */
  constructor(options: ControllerRecoveryOptions) {
    this.#options = options;
    this.#timer = options.clock.after(pollMs, () => this.#poll());
  }

  /** Stops polling. */
  close(): void {
    this.#timer.cancel();
  }

  #poll(): void {
    const { clock, isLeader, state, propose } = this.#options;
    this.#timer = clock.after(pollMs, () => this.#poll());
    const nowMs = clock.monotonicMs();
    this.#askingSinceMs = isLeader() && state.isAsking ? this.#askingSinceMs ?? nowMs : null;
    if (this.#askingSinceMs === null || this.#isProposing) return;
    const step = state.nextStep(nowMs - this.#askingSinceMs);
    if (step === null) return;
    this.#isProposing = true;
    // The outcome does not matter, because the next poll computes the next step from the state. Repeating a step is
    // safe: each step is either idempotent or conditional on the newest configuration number.
    propose(step, () => {
      this.#isProposing = false;
    });
  }
}

// The controller's servers accept only two kinds of writes: the next configuration, and the keys used for recovery. Any
// other write could corrupt a configuration, so that no group could read it.

const advice =
  "this cluster is the controller of a sharded store and holds only configurations; for the store's keys use " +
  "balsa shards get, put and so on, balsa shards shell, or a ShardClerk";

/**
 * Returns the rules of the controller's servers. Any client may read configurations. To write the next configuration, a
 * client needs an access token with the `admin` right. The newest configuration lists the valid tokens.
 */
export function controllerRules(
  state: ControllerState,
  clusterVersion: () => number,
): ServiceRules<Operation, KvQuery> {
  let cached = { latestNumber: "", tokens: new TokenTable(), hashTags: false };
  const settings = (): typeof cached => {
    const { latestNumber } = state;
    if (latestNumber === cached.latestNumber) return cached;
    const { tokens = [], hashTags = false } = state.latest ?? {};
    return cached = { latestNumber, tokens: new TokenTable(tokens), hashTags };
  };
  return {
    objection: (request, clientVersion = hashTagsSince) => {
      if (clientVersion < hashTagsSince && request.kind === "read" && settings().hashTags) {
        return "this sharded store uses hash tags, which this program's release of Balsa lacks; upgrade it to 0.2 or later";
      }
      const problem = validateControllerRequest(request);
      if (problem !== null) return { kind: "badRequest", message: problem };
      const written = configurationsIn(request);
      if (written.length === 0) return null;
      if (written.some(({ hashTags }) => hashTags) && clusterVersion() < hashTagsSince) {
        return `hash tags need cluster version ${hashTagsSince}, and the controller uses ${clusterVersion()}`;
      }
      const [message] = written.flatMap((next) => successorProblem(state.at(next.number - 1), next) ?? []);
      return state.refusal ?? (message === undefined ? null : { kind: "badRequest", message });
    },
    auditOf: (operation) => {
      const next = nextConfigurationIn(operation);
      return next && { action: auditAction(next), describe: (outcome) => outcome === 1 ? "done" : "not done" };
    },
    rights: { queries: null, commands: "admin" },
    tokens: () => settings().tokens,
  };
}

function auditAction({ number, shards, tokens }: ShardConfiguration): string {
  const owners = [...Map.groupBy(shards, (group) => group)].map(([group, { length }]) => `${length} in group ${group}`);
  const names = tokens.map(({ name }) => name).join(", ") || "none";
  return `write configuration ${number} (shards: ${owners.join(", ")}; tokens: ${names})`;
}

/** Returns why a request is invalid for the controller regardless of its state; null if it is valid. */
export function validateControllerRequest(request: ServiceRequest<Operation, KvQuery>): string | null {
  const isOwn = (query: KvQuery): boolean => query.kind === "get" && query.key.startsWith(prefix);
  switch (request.kind) {
    case "execute": {
      const { command } = request;
      if (command.kind === "open") return null;
      if (command.kind === "tokens") return tokensElsewhere;
      return command.commands.every((one) => one === null || isOwnWrite(one)) ? null : advice;
    }
    case "read":
      return request.queries.every(isOwn) ? null : advice;
    case "wait":
      return advice;
    case "view":
      return request.query === undefined ? null : advice;
    default:
      return null;
  }
}

function isOwnWrite(operation: Operation): boolean {
  return nextConfigurationIn(operation) !== null || isAnswer(operation) ||
    areEqual(operation, transactionOf(recoveryOf()));
}

/** Returns the configurations that a request would write. */
function configurationsIn(request: ServiceRequest<Operation, KvQuery>): ShardConfiguration[] {
  if (request.kind !== "execute" || request.command.kind === "open" || request.command.kind === "tokens") return [];
  return request.command.commands.flatMap((one) => (one && nextConfigurationIn(one)) ?? []);
}

/**
 * Returns the configuration that an operation writes, if the operation is exactly what {@link writeOf} produces.
 * Otherwise returns null.
 */
function nextConfigurationIn(operation: Operation): ShardConfiguration | null {
  const [first] = operation.kind === "transaction" ? operation.then : [];
  if (first?.kind !== "put" || typeof first.value === "string") return null;
  const configuration = decoded(first.value, (value) => configurationFromCbor(decodeCbor(value)));
  return configuration !== null && areEqual(operation, transactionOf(writeOf(configuration))) ? configuration : null;
}

function isAnswer(operation: Operation): boolean {
  if (operation.kind !== "put" || typeof operation.value === "string") return false;
  const answer = decoded(operation.value, answerFrom);
  const group = Number(operation.key.slice(answerPrefix.length));
  return answer !== null && Number.isInteger(group) && areEqual(operation, answerOf(group, answer));
}

function decoded<Decoded>(value: Uint8Array, decode: (value: Uint8Array) => Decoded): Decoded | null {
  try {
    return decode(value);
  } catch (error) {
    if (error instanceof CborError || error instanceof ShapeError) return null;
    throw error;
  }
}

function areEqual(left: Operation, right: Operation): boolean {
  return valuesEqual(bytesOf(left), bytesOf(right));
}

function bytesOf(operation: Operation): Uint8Array {
  const writer = new CborWriter();
  operations.write(writer, operation);
  return writer.finish();
}
