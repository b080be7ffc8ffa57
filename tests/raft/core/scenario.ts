/**
 * Runs a scenario. A scenario is a text file in which each line that begins with `$` is a command to a cluster of Raft
 * cores (the Raft algorithm without any I/O), and the lines below the command are its output. The files are golden
 * traces (as in etcd-io/raft's testdata): the actual output must match them exactly.
 *
 * In these commands, `N`, `A` and `B` are nodes:
 *
 *     cluster N...              creates a cluster of these voters
 *     start N...                creates a cluster and elects the first node
 *     tick N [count]            advances the node's clock; its messages stay in flight
 *     settle                    delivers all messages in flight and their replies, oldest first
 *     deliver A B               delivers the messages in flight from A to B, but not the replies
 *     lose A B                  drops the messages in flight from A to B
 *     gone A B                  notifies A that the process of B has exited
 *     cut N / connect N         takes the node off the network / puts it back
 *     propose N text...         proposes commands
 *     read N context            asks for a linearizable read
 *     transfer A B              transfers leadership from A to B
 *     change N voters...        changes the voters
 *     compact N                 takes a snapshot at the last applied entry
 *     restart N                 restarts the node, which loses all volatile state
 *     status                    shows every node
 *
 * @module
 */
import { simpleConfiguration } from "../../../raft/core/configuration.ts";
import type { Message } from "../../../raft/core/message.ts";
import type { Entry, EntryId, NodeId } from "../../../raft/core/types.ts";
import { TestCluster } from "./cluster.ts";

function id({ index, term }: EntryId): string {
  return `${index}.${term}`;
}

function describeEntry(entry: Entry): string {
  switch (entry.kind) {
    case "command":
      return `${id(entry)} ${new TextDecoder().decode(entry.data)}`;
    case "noop":
      return `${id(entry)} no-op`;
    case "configuration": {
      const { voters, outgoing } = entry.configuration;
      return `${id(entry)} voters ${voters.join("")}${outgoing.length > 0 ? ` and ${outgoing.join("")}` : ""}`;
    }
  }
}

function describeFields(message: Message, showsRounds: boolean): string {
  const roundOf = ({ readRound }: { readonly readRound: number }): string => showsRounds ? ` round ${readRound}` : "";
  switch (message.type) {
    case "PreVote":
    case "RequestVote":
      return `last ${id(message.lastLog)}`;
    case "PreVoteReply":
    case "RequestVoteReply":
      return message.voteGranted ? "granted" : "refused";
    case "AppendEntries": {
      const entries = message.entries.length > 0 ? ` [${message.entries.map(describeEntry).join(", ")}]` : "";
      return `after ${id(message.prevLog)}${entries} commit ${message.leaderCommit}${roundOf(message)}`;
    }
    case "AppendEntriesReply": {
      if (message.success) return `match ${message.matchIndex}${roundOf(message)}`;
      return `refused after ${message.matchIndex}, try ${id(message.hint)}${roundOf(message)}`;
    }
    case "InstallSnapshot":
      return `snapshot ${id(message.snapshot.last)}`;
    case "InstallSnapshotReply":
      return `snapshot ${id(message.snapshot)} up to byte ${message.nextOffset}`;
    case "AcknowledgedIndex":
      return `match ${message.matchIndex}`;
    case "TimeoutNow":
      return "";
    case "ReadIndex":
      return `context ${message.context}`;
    case "ReadIndexReply":
      return `context ${message.context} index ${message.index}`;
  }
}

/** Formats a message as one line. */
function describeMessage(message: Message, showsRounds: boolean): string {
  const { from, to, type, term } = message;
  return `${from} -> ${to} ${type} term ${term} ${describeFields(message, showsRounds)}`.trimEnd();
}

/** The cluster of a scenario, and how much of its activity has been printed. */
class ScenarioRunner {
  #cluster = new TestCluster(["a"]);
  #shownMessages = 0;
  /**
   * Whether to print each message's `readRound`, the number of the heartbeat broadcast that it belongs to. The number
   * is printed only from the scenario's first `read` command on.
   */
  #showsRounds = false;
  readonly #shownRoles: Map<NodeId, string> = new Map();
  readonly #shownApplied: Map<NodeId, number> = new Map();
  readonly #shownReads: Map<NodeId, number> = new Map();

  run(line: string): string[] {
    const [command = "", ...words] = line.split(" ");
    this.#act(command, words);
    return command === "status" ? this.#status() : this.#changes();
  }

  #act(command: string, words: string[]): void {
    const cluster = this.#cluster;
    const [first = "", second = ""] = words;
    switch (command) {
      case "cluster":
        this.#cluster = new TestCluster(words);
        for (const id of words) this.#shownRoles.set(id, "follower 0");
        return;
      case "start":
        this.#cluster = new TestCluster(words);
        this.#cluster.elect(first);
        this.#cluster.tick(1, [first]);
        this.#changes();
        return;
      case "tick":
        for (let tick = 0; tick < Number(second || 1); tick++) cluster.step(first, { type: "tick", nowMs: 0 });
        return;
      case "settle":
        return cluster.settle();
      case "deliver":
      case "lose": {
        const isWanted = (message: Message): boolean => message.from === first && message.to === second;
        const wanted = cluster.network.filter(isWanted);
        cluster.network = cluster.network.filter((message) => !isWanted(message));
        for (const message of command === "deliver" ? wanted : []) cluster.step(second, { type: "message", message });
        return;
      }
      case "gone":
        return cluster.step(first, { type: "peerGone", peer: second });
      case "cut":
      case "connect":
        return cluster.setConnected(first, command === "connect");
      case "propose":
        return cluster.propose(first, ...words.slice(1));
      case "read":
        this.#showsRounds = true;
        return cluster.step(first, { type: "readIndex", context: Number(second) });
      case "transfer":
        return cluster.step(first, { type: "transferLeader", to: second });
      case "change":
        cluster.node(first).changeConfiguration(simpleConfiguration(words.slice(1)));
        return cluster.drain(first);
      case "compact":
        return cluster.node(first).compact();
      case "restart":
        this.#shownApplied.set(first, 0);
        return cluster.node(first).restart();
      case "status":
        return;
      default:
        throw new Error(`no command ${command}`);
    }
  }

  /** Messages sent, roles changed, entries applied and reads answered since the last command. */
  #changes(): string[] {
    const lines = this.#cluster.sent.slice(this.#shownMessages).map((message) =>
      describeMessage(message, this.#showsRounds)
    );
    this.#shownMessages = this.#cluster.sent.length;
    for (const [id, node] of this.#cluster.nodes) {
      const { role, currentTerm } = node.raft.status();
      const state = `${role} ${currentTerm}`;
      if (this.#shownRoles.get(id) !== state) lines.push(`${id} is ${role} of term ${currentTerm}`);
      this.#shownRoles.set(id, state);
      const applied = node.applied.slice(this.#shownApplied.get(id) ?? 0);
      if (applied.length > 0) lines.push(`${id} applies ${applied.map(describeEntry).join(", ")}`);
      this.#shownApplied.set(id, node.applied.length);
      for (const read of node.readStates.slice(this.#shownReads.get(id) ?? 0)) {
        lines.push(`${id} read ${read.context}: ${read.kind === "ready" ? `at index ${read.index}` : "refused"}`);
      }
      this.#shownReads.set(id, node.readStates.length);
    }
    return lines;
  }

  #status(): string[] {
    return [...this.#cluster.nodes].map(([name, node]) => {
      const { role, currentTerm, last, commitIndex, snapshot } = node.raft.status();
      const base = snapshot.last.index > 0 ? ` snapshot ${id(snapshot.last)}` : "";
      return `${name} ${role} term ${currentTerm} last ${id(last)} commit ${commitIndex}${base}`;
    });
  }
}

/** Collapses repeated lines into one line with a count. */
function withoutRepeats(lines: readonly string[]): string[] {
  const counts = new Map<string, number>();
  for (const line of lines) counts.set(line, (counts.get(line) ?? 0) + 1);
  return [...counts].map(([line, count]) => `  ${line}${count > 1 ? ` (${count} times)` : ""}`);
}

/**
 * Runs a scenario, and returns its text with the actual output below each command. Comments (`#`) and empty lines are
 * kept.
 */
export function playScenario(text: string): string {
  const runner = new ScenarioRunner();
  const lines: string[] = [];
  for (const line of text.split("\n")) {
    if (line.startsWith("$ ")) lines.push(line, ...withoutRepeats(runner.run(line.slice(2))));
    else if (line === "" || line.startsWith("#")) lines.push(line);
  }
  return lines.join("\n");
}
