/**
 * The configurations of a sharded store, as its controller keeps them and as groups and clients read them.
 *
 * | key | value |
 * |---|---|
 * | `shards/N` | configuration N in CBOR, see `shards/config_codec.ts`; it never changes |
 * | `shards/latest` | the number of the newest configuration, as a string |
 * | `shards/question` | the id of the controller's cluster; ` done` is appended once the controller has finished querying the groups |
 * | `shards/answer/GROUP` | a group's answer, in CBOR |
 *
 * A restored controller recovers missing configurations from the groups. It opens a *question* by writing
 * `shards/question`, which the groups poll, and each group then writes its *answer*; see `state.ts`.
 *
 * @module
 */
import type { Transaction } from "../../client/options.ts";
import { frozenAtLayout, isReplacement, shardLayout } from "../commands.ts";
import type { GroupId, ShardConfiguration } from "../config.ts";
import { configurationLayout, configurationToCbor, groupLayout, ownerLayout } from "../config_codec.ts";
import type { GroupState } from "../machine/state.ts";
import { encodeCbor } from "../../../raft/common/encoding/cbor.ts";
import { decode, encode, list, nullable, struct, text } from "../../../raft/common/encoding/layout.ts";

export const prefix = "shards/";

/** The key with the number of the newest configuration, as a string. */
export const latestKey = `${prefix}latest`;

/** The key that a restored controller writes to ask the groups for their configurations. */
export const questionKey = `${prefix}question`;

/**
 * The value that starts the recovery of a controller that has lost all its data. An operator writes it to
 * {@link questionKey}, and the controller then queries the store's groups.
 */
export const askText = "ask";

export const answerPrefix = `${prefix}answer/`;

/** Returns the key of a configuration. */
export function keyOf(number: number): string {
  return `${prefix}${number}`;
}

/** Returns the write that stores a configuration. */
export function putOf(configuration: ShardConfiguration): AnswerWrite {
  return { kind: "put", key: keyOf(configuration.number), value: encodeCbor(configurationToCbor(configuration)) };
}

/** Returns a transaction that writes a configuration only if `newest` is still the newest number; -1 stands for none. */
export function writeOf(configuration: ShardConfiguration, newest: number = configuration.number - 1): Transaction {
  const before = { key: latestKey, ...newest === -1 ? { absent: true as const } : { value: String(newest) } };
  return {
    compare: [before],
    then: [putOf(configuration), { kind: "put", key: latestKey, value: String(configuration.number) }],
  };
}

/** Returns the transaction that starts the recovery of an empty controller; see {@link askText}. */
export function recoveryOf(): Transaction {
  return { compare: [{ key: latestKey, absent: true }], then: [{ kind: "put", key: questionKey, value: askText }] };
}

/**
 * Takes the value of {@link questionKey}, and returns the id of the controller cluster that is waiting for answers.
 * Returns null if there is no open question.
 */
export function askingIn(question: string): string | null {
  return question === "" || question === askText || question.endsWith(doneText) ? null : question;
}

export const doneText = " done";

/**
 * A shard move that is in progress: the next owner has not yet received the data, or has not yet confirmed this to the
 * former owner.
 */
export interface UnfinishedMove {
  readonly shard: number;
  /** The number of the configuration that took the shard from `from`. */
  readonly at: number;
  readonly from: GroupId;
  /** The next owner; 0 if it is not known. */
  readonly to: GroupId;
}

/** A group's answer to the controller's question. */
export interface GroupAnswer {
  /** The id of the controller cluster that posted the question. */
  readonly clusterId: string;
  /** The group's configuration, or null if the group has not applied any yet. */
  readonly configuration: ShardConfiguration | null;
  readonly moves: readonly UnfinishedMove[];
}

/** Returns the unfinished moves in a group's state. */
export function unfinishedMovesOf(group: GroupId, state: Readonly<GroupState>): UnfinishedMove[] {
  const { gaining, leaving, frozen } = state;
  const moves: UnfinishedMove[] = [];
  for (const [shard, { source, later }] of gaining) {
    // If the former owner was declared dead, this group fetches a replacement: older data from an earlier owner. No
    // configuration moved the shard from that earlier owner to this group, so there is no move to report.
    if (!isReplacement(source)) moves.push({ shard, at: source.frozenAt, from: source.group, to: group });
    for (const change of later) {
      if (change.kind === "reassigned") moves.push({ shard, at: change.frozenAt, from: group, to: change.to });
      else if (change.source !== null) {
        moves.push({ shard, at: change.source.frozenAt, from: change.source.group, to: group });
      }
    }
  }
  for (const { shard, frozenAt, to } of [...frozen.values(), ...leaving.values()]) {
    moves.push({ shard, at: frozenAt, from: group, to });
  }
  return moves;
}

const answerLayout = struct<GroupAnswer>({
  clusterId: text,
  configuration: nullable(configurationLayout),
  moves: list(struct({ shard: shardLayout, at: frozenAtLayout, from: groupLayout, to: ownerLayout })),
});

/** Returns the write that stores a group's answer under the key `shards/answer/GROUP`. */
export function answerOf(group: GroupId, answer: GroupAnswer): AnswerWrite {
  return { kind: "put", key: `${answerPrefix}${group}`, value: encode(answerLayout, answer) };
}

export interface AnswerWrite {
  readonly kind: "put";
  readonly key: string;
  readonly value: Uint8Array;
}

/** Decodes an answer; throws a CborError or a {@link ShapeError}. */
export function answerFrom(value: Uint8Array): GroupAnswer {
  return decode(answerLayout, value);
}
