/**
 * What the servers of the controller do: which requests they accept, and how a controller that lacks configurations gets them back.
 *
 * **A controller that was restored or recovered may lack the newest configurations**, which groups have passed. If it accepted a
 * change, there would be two configurations of one number. So it accepts none before it has asked the groups:
 * 1. The leader writes the question. The leader of each group answers with the group's configuration and its unfinished moves.
 * 2. The newest configuration in the answers becomes the controller's at once, so clients find all shards again.
 * 3. When all groups have answered, the configurations in between are written, and the question is closed. Only groups that were
 *    away need them. They may differ from the lost ones, but they have every unfinished move at the number that the groups know.
 *
 * A group that does not know the controller, such as a test copy beside the living store, never answers; so that copy accepts no
 * change. For a group that is lost, the client that gives it up answers that it knows nothing. If such a group runs, and is only cut
 * off, or if it joined with a configuration that nobody else knows, rules 7 to 9 of `shards/machine/machine.ts` keep it from harm. They do not
 * hold for the first groups of a store, which get their shards from no other one; so a controller that knows no group waits for one
 * that does.
 *
 * @module
 */
import { transactionOf } from "../../client/options.ts";
import type { Store } from "../../state/store.ts";
import { type Operation, operations } from "../../operations/mod.ts";
import type { KvQuery } from "../../operations/queries.ts";
import { endOfPrefix, type Value, valuesEqual } from "../../values.ts";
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
import { defineThresholds } from "../../../raft/ports/thresholds.ts";
import type { ServiceRequest } from "../../../raft/service/protocol.ts";
import type { Refusal } from "../../../raft/service/replies.ts";
import type { ServiceRules } from "../../../raft/service/server/server.ts";
import { TokenTable } from "../../../raft/service/tokens.ts";

/**
 * Returns configurations for the numbers between two known ones. Unfinished moves are where the groups have recorded them. Any
 * other change of an owner is complete, or none of its two groups has passed it; such a change comes as early as possible, so a
 * group that has passed it finds the same shards there as it has. Returns only the first `limit`.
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
      const place = move.at - below.number - 1;
      for (const row of rows.slice(from, place)) row[shard] = move.from;
      const row = rows[place];
      if (row !== undefined && move.to !== noGroup) row[shard] = move.to;
      from = Math.max(from, move.to === noGroup ? place : place + 1);
    }
  }
  return rows.map((shards, place) => configurationOf(below.number + 1 + place, shards, above));
}

/** Returns a configuration with these owners; the rest is from a later one. */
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
  /** Returns the id of the controller's cluster, and whether that continues another one. */
  readonly cluster: () => { readonly id: string; readonly isContinuation: boolean };
}

/** A question stays open for at least so long, in milliseconds: every group that runs hears it. */
const leastAskingMs = 2_000;

const thresholds = defineThresholds("controller", {
  /** Maximum bytes of configurations in one transaction. */
  bytesAtOnce: { normal: 256 * 1024, tiny: 64 },
  /** Maximum configurations that one transaction writes, or answers that it deletes. */
  writesAtOnce: { normal: 100, tiny: 1 },
});

/** The state of the controller, as one of its servers knows it. */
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

  /** The number of the newest configuration, as text; empty if there is none. */
  get latestNumber(): string {
    return String(this.#read(latestKey));
  }

  /** Returns the configuration with a number; null if it is missing. */
  at(number: number): ShardConfiguration | null {
    const value = this.#read(keyOf(number));
    return typeof value === "string" ? null : configurationFromCbor(decodeCbor(value));
  }

  /** Whether the controller asks the groups, or is about to: it accepts no change meanwhile. */
  get isAsking(): boolean {
    const question = String(this.#read(questionKey));
    const { id, isContinuation } = this.#options.cluster();
    return question !== `${id}${doneText}` && (question !== "" || isContinuation);
  }

  /** Returns why changes must wait; null if they need not. */
  get refusal(): Refusal | null {
    if (!this.isAsking) return null;
    const silent = this.#silentGroups(this.#answers());
    const next = !this.#knowsGroups
      ? "it knows none yet. Start their servers; if no group has ever joined, start the controller on empty directories"
      : silent.length > 0
      ? `waiting for group ${silent.join(", ")}. Start its servers, or give it up if its disks are lost`
      : "this takes some seconds";
    const message =
      "this controller continues an older one, and may lack configurations. It accepts changes when its groups " +
      `have told it what they know: ${next}`;
    return { kind: "unavailable", message };
  }

  /** Whether a group has ever joined. The first groups got their shards from no other one, so only they know that they have them. */
  get #knowsGroups(): boolean {
    return Object.keys(this.latest?.known ?? {}).length > 0;
  }

  /**
   * Returns the next step to bring the controller forward; null if there is none, or if groups must answer first. `askingMs` is
   * how long it has asked.
   */
  nextStep(askingMs: number): Operation | null {
    if (!this.isAsking) return null;
    const { id } = this.#options.cluster();
    if (this.#read(questionKey) !== id) return { kind: "put", key: questionKey, value: id };
    const answers = this.#answers();
    const { latest } = this;
    const [newest = null] = known(answers).sort((left, right) => right.number - left.number);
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
    // Groups that were not asked for may know more.
    if (askingMs < leastAskingMs) return null;
    const missing = this.#missing(latest, answers);
    const compare = [{ key: latestKey, value: String(latest.number) }];
    if (missing.length > 0) return transactionOf({ compare, then: missing });
    const done = { kind: "put", key: questionKey, value: `${id}${doneText}` } as const;
    const rest = [...answers.keys()].slice(0, thresholds.writesAtOnce);
    const deletes = rest.map((group) => ({ kind: "delete", key: `${answerPrefix}${group}` }) as const);
    return transactionOf({ compare, then: [done, ...deletes] });
  }

  #read(key: string): Value {
    return this.#options.store().read(key).value;
  }

  /** The answers to the present question, by group. */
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
    const counting = new Set(latest.abandoned ?? groupsOf(latest));
    if (this.#gapUnder(latest.number) !== null) {
      // Groups that have left may still have shards that others wait for.
      for (const { moves } of answers.values()) for (const { from } of moves) counting.add(from);
      // For a group that was away, moves must be exact, and any group may know them.
      const isBehind = (group: GroupId): boolean => {
        const { configuration = null } = answers.get(group) ?? {};
        return configuration !== null && configuration.number < latest.number;
      };
      const all = Object.keys(latest.known).map(Number);
      if (all.some(isBehind)) { for (const group of all) counting.add(group); }
    }
    return [...counting].filter((group) => group !== noGroup && !answers.has(group) && !isGivenUp(latest, group));
  }

  /** Returns the highest gap in the configurations: the numbers around it, `below` being null if nothing is there. */
  #gapUnder(latest: number): { readonly below: number | null; readonly above: number } | null {
    const isThere = (number: number): boolean => this.#read(keyOf(number)) !== "";
    let above = latest;
    while (above > 0 && isThere(above - 1)) above--;
    if (above === 0) return null;
    let below = above - 2;
    while (below >= 0 && !isThere(below)) below--;
    return { below: below < 0 ? null : below, above };
  }

  /** Returns the writes of the lowest missing configurations, as many as are written at a time. */
  #missing(latest: ShardConfiguration, answers: ReadonlyMap<GroupId, GroupAnswer>): AnswerWrite[] {
    const gap = this.#gapUnder(latest.number);
    if (gap === null) return [];
    if (gap.below === null) return [putOf(firstConfiguration(latest.shards.length, latest.store))];
    const [below, above] = [this.at(gap.below), this.at(gap.above)];
    if (below === null || above === null) return [];
    // What a group has is exact.
    const [next = above] = known(answers)
      .filter(({ number }) => below.number < number && number < above.number)
      .sort((left, right) => left.number - right.number);
    if (next.number === below.number + 1) return [putOf(next)];
    const writes: AnswerWrite[] = [];
    let bytes = 0;
    const moves = [...answers.values()].flatMap((answer) => answer.moves);
    for (const one of configurationsBetween(below, next, moves, thresholds.writesAtOnce)) {
      const write = putOf(one);
      bytes += write.value.length;
      if (writes.length > 0 && bytes > thresholds.bytesAtOnce) break;
      writes.push(write);
    }
    return writes;
  }
}

/** The configurations in answers. */
function known(answers: ReadonlyMap<GroupId, GroupAnswer>): ShardConfiguration[] {
  return [...answers.values()].flatMap(({ configuration }) => configuration ?? []);
}

function putOf(configuration: ShardConfiguration): AnswerWrite {
  return { kind: "put", key: keyOf(configuration.number), value: encodeCbor(configurationToCbor(configuration)) };
}

/** Interval between two looks of a {@link ControllerRecovery}, in milliseconds. */
const pollMs = 100;

interface ControllerKeeperOptions {
  readonly state: ControllerState;
  /** Whether this server leads the controller. */
  readonly isLeader: () => boolean;
  /** Proposes an operation. */
  readonly propose: (operation: Operation, onEnded: () => void) => void;
  readonly clock: Clock;
}

/** Brings the controller forward while this server leads it. */
export class ControllerRecovery {
  readonly #options: ControllerKeeperOptions;
  #timer: Timer;
  #isProposing = false;
  /** When this server began to ask, in monotonic milliseconds; null while it does not. */
  #askingSinceMs: number | null = null;

  /** Starts at once. */
  constructor(options: ControllerKeeperOptions) {
    this.#options = options;
    this.#timer = options.clock.after(pollMs, () => this.#look());
  }

  /** Stops. */
  close(): void {
    this.#timer.cancel();
  }

  #look(): void {
    const { clock, isLeader, state, propose } = this.#options;
    this.#timer = clock.after(pollMs, () => this.#look());
    const nowMs = clock.monotonicMs();
    this.#askingSinceMs = isLeader() && state.isAsking ? this.#askingSinceMs ?? nowMs : null;
    if (this.#askingSinceMs === null || this.#isProposing) return;
    const step = state.nextStep(nowMs - this.#askingSinceMs);
    if (step === null) return;
    this.#isProposing = true;
    // Each step compares the newest number, or can be done twice.
    propose(step, () => {
      this.#isProposing = false;
    });
  }
}

// The rules of its servers: they accept only the next configuration. Any other write could leave one that no group can read.

const advice = "this cluster is the controller of a sharded store and keeps nothing else; for the store's keys use " +
  "balsa shards get, put and so on, balsa shards shell, or a ShardClerk";

/**
 * Returns the rules of the controller's servers. Any client may read configurations; writing the next one takes the right
 * `admin` by the newest configuration.
 */
export function controllerRules(state: ControllerState): ServiceRules<Operation, KvQuery> {
  let known = "";
  let tokens = new TokenTable();
  return {
    objection: (request) => {
      const problem = validateControllerRequest(request);
      if (problem !== null) return { kind: "badRequest", message: problem };
      const written = configurationsIn(request);
      if (written.length === 0) return null;
      const [message] = written.flatMap((next) => successorProblem(state.at(next.number - 1), next) ?? []);
      return state.refusal ?? (message === undefined ? null : { kind: "badRequest", message });
    },
    rights: { queries: null, commands: "admin" },
    tokens: () => {
      const { latestNumber } = state;
      if (latestNumber === known) return tokens;
      tokens = new TokenTable(state.latest?.tokens ?? []);
      known = latestNumber;
      return tokens;
    },
  };
}

/** Returns why the controller refuses a request in any state; null if it does not. */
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

/** Returns the configurations that a request is to write. */
function configurationsIn(request: ServiceRequest<Operation, KvQuery>): ShardConfiguration[] {
  if (request.kind !== "execute" || request.command.kind === "open" || request.command.kind === "tokens") return [];
  return request.command.commands.flatMap((one) => (one && nextConfigurationIn(one)) ?? []);
}

/** Returns the configuration in an operation that is exactly the result of {@link writeOf}; null for any other one. */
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
