/**
 * Helpers for tests that send one message at a time to a single Raft node, `a`, and check its replies.
 *
 * @module
 */
import type { RaftConfig } from "../../../raft/core/config.ts";
import { simpleConfiguration } from "../../../raft/core/configuration.ts";
import type { AppendEntries, Message } from "../../../raft/core/message.ts";
import type { Entry, NodeId, Term } from "../../../raft/core/types.ts";
import { testConfig, TestNode } from "./cluster.ts";

/** A command entry. */
export function entryOf(index: number, term: Term, text = `${index}.${term}`): Entry {
  return { kind: "command", index, term, clusterTimeMs: 0, data: new TextEncoder().encode(text) };
}

/** Returns a log with one command entry for each of the given terms, starting at index 1. */
export function logOf(...terms: Term[]): Entry[] {
  return terms.map((term, position) => entryOf(position + 1, term));
}

/** The initial state for {@link startNode}. */
export interface StartOptions {
  /** Members other than `a`. Defaults to `b` and `c`. */
  readonly others?: readonly NodeId[];
  readonly currentTerm?: Term;
  readonly votedFor?: NodeId | null;
  /** Terms of the entries in the log. */
  readonly log?: readonly Term[];
  readonly config?: Partial<RaftConfig>;
}

/** Starts node `a` from the given stored state. */
export function startNode(options: StartOptions = {}): TestNode {
  const configuration = simpleConfiguration(["a", ...(options.others ?? ["b", "c"])]);
  return new TestNode(testConfig("a", options.config), {
    hardState: { currentTerm: options.currentTerm ?? 0, votedFor: options.votedFor ?? null },
    snapshot: { last: { index: 0, term: 0 }, configuration },
    entries: logOf(...(options.log ?? [])),
  });
}

/** Runs the node until it is idle, completing its writes immediately. Returns the messages that it sent. */
export function collect(node: TestNode): Message[] {
  const messages: Message[] = [];
  while (node.raft.hasReady() || node.writing !== null) {
    messages.push(...node.takeReady().messages);
    messages.push(...node.finishWrite());
  }
  return messages;
}

/** Delivers a message to the node and returns the messages that the node sends in response. */
export function answer(node: TestNode, message: Message): Message[] {
  node.step({ type: "message", message });
  return collect(node);
}

/** An AppendEntries from `b`. */
export function appendFrom(term: Term, changes: Partial<AppendEntries> = {}): AppendEntries {
  return {
    type: "AppendEntries",
    from: "b",
    to: "a",
    term,
    prevLog: { index: 0, term: 0 },
    entries: [],
    leaderCommit: 0,
    readRound: 0,
    usesLease: false,
    ...changes,
  };
}

/** Makes `a` a candidate by granting all of its PreVotes. Returns the RequestVotes that it sends. */
export function makeCandidate(node: TestNode): Message[] {
  for (let tick = 0; tick < 2 * node.config.electionTimeoutTicks && node.raft.status().role === "follower"; tick++) {
    node.step({ type: "tick", nowMs: 0 });
  }
  const preVotes = collect(node);
  const sent: Message[] = [...preVotes];
  for (const { to, term } of preVotes) {
    sent.push(...answer(node, { type: "PreVoteReply", from: to, to: "a", term, voteGranted: true }));
  }
  return sent.filter((message) => message.type === "RequestVote");
}

/** Makes `a` leader with all votes. Returns its first messages as leader. */
export function makeLeader(node: TestNode): Message[] {
  return makeCandidate(node).flatMap(({ to, term }) =>
    answer(node, { type: "RequestVoteReply", from: to, to: "a", term, voteGranted: true })
  );
}

/** Acknowledges the log up to `matchIndex` on behalf of `from`. */
export function acknowledge(node: TestNode, from: NodeId, matchIndex: number): Message[] {
  return answer(node, {
    type: "AppendEntriesReply",
    from,
    to: "a",
    term: node.raft.status().currentTerm,
    success: true,
    matchIndex,
    hint: { index: 0, term: 0 },
    readRound: 0,
  });
}
