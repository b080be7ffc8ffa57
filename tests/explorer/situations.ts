/**
 * Situations that a scenario can be required to reach. Invariants hold trivially in a model in which nothing happens,
 * and a bound that is one too small is enough for that.
 *
 * @module
 */
import type { Message } from "../../raft/core/message.ts";
import type { Entry, LogIndex } from "../../raft/core/types.ts";
import type { Feature } from "./bounds.ts";
import { identityOf } from "./identity.ts";
import { firstEntry, type Node, type Step } from "./node.ts";

/** Each situation, and whether a step shows it. */
export const situations = {
  // Elections.
  "a vote is refused": ({ sent }) => sent.some((reply) => reply.type === "RequestVoteReply" && !reply.voteGranted),
  "a voter is asked again for a vote that it has cast": (step) =>
    received(step, "RequestVote")?.from === step.before.raft.votedFor && isSameTerm(step),
  "a crash loses a vote": ({ before, event }) => event.type === "crash" && before.raft.state.isWritingVote,
  "a restarted node remembers its vote": ({ event, after }) => event.type === "crash" && after.raft.votedFor !== null,
  "a candidate repeats a vote request": ({ event, sent }) => event.type === "repeatVoteRequests" && sent.length > 0,
  "a leader is elected": isElected,
  "a leader crashes": ({ before, event }) => event.type === "crash" && leads(before),
  "a leader steps down": ({ event }) => event.type === "stepDown",
  "a leader hears from its successor": (step) =>
    leads(step.before) && received(step, "AppendEntries") !== null && !leads(step.after),
  "a message of an earlier term arrives": ({ before, event }) =>
    event.type === "receive" && event.message.term < before.raft.currentTerm,

  // Logs.
  "a log is truncated": isTruncated,
  "a follower rejects entries": (step) =>
    received(step, "AppendEntries")?.term === step.after.raft.currentTerm &&
    step.sent.some((reply) => reply.type === "AppendEntriesReply" && !reply.success),
  "an entry arrives twice": (step) =>
    received(step, "AppendEntries")?.entries.some((entry) => step.before.raft.state.log.contains(entry)) === true,
  "an entry arrives after a later one of the same leader": (step) => {
    const entry = received(step, "AppendEntries")?.entries.at(-1);
    const { last } = step.before.raft.log;
    return entry?.term === last.term && entry.index < last.index;
  },
  "several entries arrive together": (step) => (received(step, "AppendEntries")?.entries.length ?? 0) > 1,
  "a proposal is committed": (step) => newlyCommitted(step).some(({ kind }) => kind === "command"),
  "a second leader commits": (step) => isLaterLeader(step.after) && newlyCommitted(step).length > 0,
  "a majority has an entry of an earlier term, and the leader does not commit it": (step) => {
    const reply = received(step, "AppendEntriesReply");
    const { raft } = step.after;
    const isCurrent = leads(step.after) && reply?.term === raft.currentTerm;
    return isCurrent && reply.success && raft.log.commitIndex < reply.matchIndex &&
      reply.matchIndex < raft.firstIndexOfTerm!;
  },

  // Disks.
  "a crash loses entries": ({ before, event, after }) => event.type === "crash" && lastIndex(after) < lastIndex(before),
  "entries are replaced while they are being written": (step) =>
    isTruncated(step) && (step.before.write?.entries.length ?? 0) > 0,
  "a follower has an entry on disk before its leader": (step) => {
    const reply = received(step, "AppendEntriesReply");
    return leads(step.after) && reply?.success === true && reply.matchIndex > step.after.raft.state.log.persistedIndex;
  },

  // Reads.
  "a leader serves a read": ({ after, read }) => leads(after) && read?.kind === "ready",
  "a follower serves a read": ({ after, read }) => !leads(after) && read?.kind === "ready",
  "a second leader serves a read": ({ after, read }) => isLaterLeader(after) && read?.kind === "ready",
  "a deposed leader refuses a read": ({ before, read }) => leads(before) && read?.kind === "refused",

  // Snapshots.
  "a snapshot is installed": isInstalled,
  "a snapshot replaces a conflicting log": (step) =>
    isInstalled(step) && lastIndex(step.before) >= lastIndex(step.after),
  "a snapshot brings a new configuration": (step) =>
    isInstalled(step) &&
    identityOf(step.before.raft.log.configuration) !== identityOf(step.after.raft.log.configuration),
  "a snapshot is installed during a write": (step) => isInstalled(step) && step.before.write !== null,
  "a node restarts with a snapshot of a term that it has not stored": ({ event, after: { disk } }) =>
    event.type === "crash" && disk.hardState.currentTerm < disk.snapshot.last.term,
  "a snapshot is stored after its term has ended": ({ before, event }) =>
    event.type === "storeSnapshot" && before.incoming!.term < before.raft.currentTerm,

  // Membership.
  "a change of voters is committed": (step) =>
    newlyCommitted(step).some((entry) => entry.kind === "configuration" && entry.configuration.outgoing.length === 0),
  "a leader is elected in a joint configuration": (step) =>
    isElected(step) && step.after.raft.log.configuration.outgoing.length > 0,
  "a former learner is elected": (step) =>
    isElected(step) && !step.after.disk.snapshot.configuration.voters.includes(step.after.id),
  "a configuration is truncated": ({ before, event, after }) =>
    event.type === "receive" && after.raft.state.log.configurationIndex < before.raft.state.log.configurationIndex,
  "a removed leader steps down": (step) =>
    step.event.type === "receive" && isSameTerm(step) && leads(step.before) && !leads(step.after),
  "a non-voter acknowledges an entry": (step) => {
    const reply = received(step, "AppendEntriesReply");
    const { nonVoters = [] } = step.after.raft.log.configuration;
    return reply?.success === true && reply.matchIndex > firstEntry.index && nonVoters.includes(reply.from);
  },

  // Leadership transfer.
  "the target of a transfer is elected": (step) => isElected(step) && step.after.raft.state.leadershipTransfer,
  "a leader votes for its successor": ({ before, after }) =>
    leads(before) && after.raft.votedFor !== null && after.raft.votedFor !== after.id,
  "a transfer is abandoned after its TimeoutNow": ({ before, after }) =>
    before.raft.state.leadership?.transfer?.timeoutNowSent === true && leads(after) && !after.raft.isTransferring,
} satisfies Record<string, (step: Step) => boolean>;

/** The name of a situation. */
export type Situation = keyof typeof situations;

/** The situation that shows each feature at work. Every scenario with the feature must reach it. */
export const evidenceOf: Readonly<Record<Feature, Situation>> = {
  "crashes": "a leader crashes",
  "slow disks": "a follower has an entry on disk before its leader",
  // A retransmission looks the same to a node, so `explorer_test.ts` checks that the network duplicates.
  "duplicates": "an entry arrives twice",
  "repeated vote requests": "a candidate repeats a vote request",
  "stepping down": "a leader steps down",
  "proposals": "a proposal is committed",
  "batches": "several entries arrive together",
  "reads": "a leader serves a read",
  "snapshots": "a snapshot is installed",
  "transfers": "the target of a transfer is elected",
  "non-voters": "a non-voter acknowledges an entry",
};

function received<Type extends Message["type"]>({ event }: Step, type: Type): Extract<Message, { type: Type }> | null {
  const isMatch = event.type === "receive" && event.message.type === type;
  return isMatch ? event.message as Extract<Message, { type: Type }> : null;
}

function leads({ raft }: Node): boolean {
  return raft.role === "leader";
}

/** Whether a node leads, and has an entry of an earlier leader. */
function isLaterLeader({ raft }: Node): boolean {
  return raft.firstIndexOfTerm !== null && raft.firstIndexOfTerm > firstEntry.index + 1;
}

function lastIndex({ raft }: Node): LogIndex {
  return raft.log.last.index;
}

function isElected({ before, after }: Step): boolean {
  return !leads(before) && leads(after);
}

function isSameTerm({ before, after }: Step): boolean {
  return before.raft.currentTerm === after.raft.currentTerm;
}

function isTruncated(step: Step): boolean {
  return received(step, "AppendEntries") !== null && !step.after.raft.state.log.contains(step.before.raft.log.last);
}

function isInstalled({ before, event, after }: Step): boolean {
  return event.type === "storeSnapshot" && after.raft.log.snapshot.last.index > before.raft.log.snapshot.last.index;
}

function newlyCommitted({ before, after }: Step): readonly Entry[] {
  const { log } = after.raft;
  const first = Math.max(before.raft.log.commitIndex + 1, log.firstIndex);
  return log.slice(first, Infinity, Infinity, log.commitIndex);
}
