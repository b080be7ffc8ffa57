/**
 * Puts results and traces into words.
 *
 * @module
 */
import type { Message } from "../../raft/core/message.ts";
import type { Entry, EntryId, NodeId } from "../../raft/core/types.ts";
import type { Bounds } from "./bounds.ts";
import type { Result } from "./explore.ts";
import type { Node, NodeEvent, Step } from "./node.ts";

/** Describes bounds in one line. */
export function describeBounds({ voters, changes = [], terms, maxIndex, inFlight, features }: Bounds): string {
  const members = [voters, ...changes].join(" to ");
  return [`voters ${members}`, `terms ${terms}`, `max index ${maxIndex}`, `in flight ${inFlight}`, ...features]
    .join(", ");
}

/** Describes a result. A violation takes a line for each step. */
export function describeResult(result: Result): string {
  const states = `${result.states.toLocaleString("en-US")} states`;
  switch (result.kind) {
    case "safe":
      return `All ${states} are safe.`;
    case "unfinished":
      return `Gave up after ${states}: lower the bounds, or raise --max-states.`;
    case "vacuous":
      return `All ${states} are safe, but the bounds or the core never let this happen: ${result.missed.join("; ")}.`;
    case "violated":
      return [
        `Found a violation of ${result.violation.invariant} among ${states}. 2@3 is the entry at index 2 of term 3.`,
        ...result.trace.map((step, position) => `${String(position + 1).padStart(3)}. ${describeStep(step)}`),
        `Now ${result.violation.message}.`,
      ].join("\n");
  }
}

function describeStep(step: Step): string {
  const effects = step.error === null ? effectsOf(step) : [];
  const consequence = effects.length === 0 ? "" : ` It ${new Intl.ListFormat("en-GB").format(effects)}.`;
  return `${step.before.id} ${describeEvent(step.event)}.${consequence}`;
}

function describeEvent(event: NodeEvent): string {
  switch (event.type) {
    case "receive":
      return `receives ${describeMessage(event.message)}`;
    case "campaign":
      return "campaigns";
    case "repeatVoteRequests":
      return "repeats its vote requests";
    case "stepDown":
      return "steps down";
    case "crash":
      return "crashes and restarts";
    case "finishWrite":
      return "finishes its write";
    case "takeSnapshot":
      return "takes a snapshot";
    case "storeSnapshot":
      return "has stored the snapshot";
    case "propose":
      return "gets a proposal";
    case "read":
      return "starts a read";
    case "heartbeat":
      return `sends a heartbeat to ${event.to}`;
    case "transfer":
      return `starts to transfer its leadership to ${event.to}`;
    case "abandonTransfer":
      return `abandons the transfer to ${event.to}`;
    case "changeVoters":
      return `starts to change the voters to ${describeSet(event.voters)}`;
  }
}

function describeMessage(message: Message): string {
  const origin = `from ${message.from} (term ${message.term})`;
  switch (message.type) {
    case "RequestVote":
      return `a vote request ${origin}, whose log ends in ${describeId(message.lastLog)}`;
    case "RequestVoteReply":
      return `${message.voteGranted ? "a vote" : "a refusal to vote"} ${origin}`;
    case "AppendEntries": {
      const content = message.entries.map(describeEntry).join(" and ") || "a heartbeat";
      return `${content} ${origin}, after ${describeId(message.prevLog)}, with commit index ${message.leaderCommit}`;
    }
    case "AppendEntriesReply":
      return `${message.success ? "an acknowledgement" : "a rejection"} of index ${message.matchIndex} ${origin}`;
    case "InstallSnapshot":
      return `a snapshot up to ${describeId(message.snapshot.last)} ${origin}`;
    case "ReadIndex":
      return `a request for a read index ${origin}`;
    case "ReadIndexReply":
      return `the read index ${message.index} ${origin}`;
    default:
      return `${message.type} ${origin}`;
  }
}

function effectsOf({ before, after, read }: Step): string[] {
  const { role, currentTerm, votedFor, log } = after.raft;
  const isNewTerm = currentTerm !== before.raft.currentTerm;
  const isNewVote = isNewTerm || votedFor !== before.raft.votedFor;
  const effects: string[] = [];
  if (isNewTerm || role !== before.raft.role) effects.push(`is ${role} in term ${currentTerm}`);
  if (isNewVote && votedFor !== null && votedFor !== after.id) effects.push(`votes for ${votedFor}`);
  if (describeLog(after) !== describeLog(before)) effects.push(`has the log ${describeLog(after)}`);
  if (log.commitIndex > before.raft.log.commitIndex) effects.push(`commits index ${log.commitIndex}`);
  if (after.write !== null && before.write === null) effects.push("starts a write");
  if (read !== null) effects.push(read.kind === "ready" ? `reads at index ${read.index}` : "refuses the read");
  return effects;
}

function describeLog({ raft: { log } }: Node): string {
  const entries = log.slice(log.firstIndex, Infinity, Infinity).map(describeEntry);
  return `[${[`…${describeId(log.snapshot.last)}`, ...entries].join(", ")}]`;
}

function describeEntry(entry: Entry): string {
  if (entry.kind !== "configuration") return describeId(entry);
  const { outgoing, voters } = entry.configuration;
  const sets = outgoing.length === 0 ? [voters] : [outgoing, voters];
  return `${describeId(entry)} with voters ${sets.map(describeSet).join("+")}`;
}

function describeId({ index, term }: EntryId): string {
  return `${index}@${term}`;
}

function describeSet(members: readonly NodeId[]): string {
  return `{${members.join(" ")}}`;
}
