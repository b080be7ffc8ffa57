/**
 * Short descriptions of Raft messages, for tooltips.
 *
 * @module
 */
import type { Message } from "../../raft/core/message.ts";

/** Describes a message in a few words. */
export function describeMessage(message: Message): string {
  const { term } = message;
  switch (message.type) {
    case "PreVote":
      return `Would you vote for me in term ${term}? My log ends with entry ${message.lastLog.index}`;
    case "RequestVote":
      return `Vote for me in term ${term}! My log ends with entry ${message.lastLog.index}`;
    case "PreVoteReply":
    case "RequestVoteReply":
      return message.voteGranted ? `Yes, in term ${term}` : `No, I am in term ${term}`;
    case "AppendEntries":
      return message.entries.length === 0
        ? `I lead term ${term}; committed up to ${message.leaderCommit}`
        : `Append ${rangeOf(message.prevLog.index + 1, message.entries.length)}`;
    case "AppendEntriesReply":
      return message.success
        ? `I have everything up to entry ${message.matchIndex}`
        : `No: I do not have entry ${message.matchIndex}`;
    case "InstallSnapshot":
      return `Take this snapshot of entries 1 to ${message.snapshot.last.index}`;
    case "InstallSnapshotReply":
      return `I have ${message.nextOffset} bytes of the snapshot`;
    case "AcknowledgedIndex":
      return `You had acknowledged entry ${message.matchIndex}`;
    case "TimeoutNow":
      return "Start an election now";
    case "ReadIndex":
      return "Which entry must I apply before I read?";
    case "ReadIndexReply":
      return `Read at entry ${message.index}`;
  }
}

function rangeOf(first: number, count: number): string {
  return count === 1 ? `entry ${first}` : `entries ${first} to ${first + count - 1}`;
}
