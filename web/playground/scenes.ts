/**
 * Scripted scenes for the playground. The nodes run the production code. A scene only cuts power and links, drops
 * messages and writes keys.
 *
 * @module
 */
import type { World, WorldOptions } from "./world.ts";

export interface Scene {
  /** The scene's name in the URL fragment. */
  readonly id: string;
  readonly title: string;
  /** A description of what the scene shows. */
  readonly text: string;
  /** A link into Balsa's source code: the function that implements the behaviour shown in the scene. */
  readonly source: { readonly file: string; readonly name: string };
  /** The cluster that the scene runs on. */
  readonly world: WorldOptions;
  /** Sets the scene up before anything is drawn. */
  prepare(world: World): Promise<void>;
  /** Runs the visible part of the scene. */
  play(world: World): Promise<void>;
}

/** Returns the leader. Throws if there is none. */
function leaderOf(world: World): string {
  if (world.leader === null) throw new Error("This scene needs a leader");
  return world.leader;
}

/**
 * Waits until a leader has committed an entry, and every running node's commit index is at the end of that leader's
 * log.
 */
async function untilSettled(world: World): Promise<void> {
  await world.until(() => {
    const last = world.leader === null ? 0 : world.node(world.leader)?.last ?? 0;
    return last > 1 &&
      world.tape.nodes.every((name) => world.node(name)?.power !== "on" || world.node(name)?.commit === last);
  }, "a leader whose followers have everything");
}

const election: Scene = {
  id: "election",
  title: "An election",
  text:
    "The ring around each follower is its election timer. The first follower to time out asks the others for their " +
    "votes, and a majority makes it the leader of a new term. Heartbeats then keep resetting the timers, until the leader dies.",
  source: { file: "raft/core/candidate.ts", name: "startElection" },
  world: { nodes: 5, seed: 1 },
  async prepare(world) {
    await world.until(() => world.tape.nodes.every((name) => (world.node(name)?.last ?? 0) > 0), "all nodes");
  },
  async play(world) {
    world.narrate("The cluster is new, so one node asks for votes at once.");
    await untilSettled(world);
    await world.sleep(300);
    const leader = leaderOf(world);
    world.narrate(`${leader}, the leader, loses power. Which node times out first?`);
    world.powerOff(leader);
    await world.until(() => world.leader !== null, "the next leader");
    await world.sleep(300);
    world.narrate(`${leader} is back: it learns of the new term and becomes a follower.`);
    world.powerOn(leader);
    await world.sleep(300);
  },
};

const splitVote: Scene = {
  id: "split-vote",
  title: "A split vote",
  text:
    "Two nodes campaign at the same moment. Usually one yields when it hears from the other, but here those messages are lost. " +
    "Each gets half of the votes, so this term has no leader. Both pick a new random timeout, and one wins the next election.",
  source: { file: "raft/core/election_timer.ts", name: "reset" },
  world: { nodes: 5, seed: 24 },
  async prepare(world) {
    for (const [name, timeoutJitter] of [["n1", 0], ["n2", 0.2], ["n3", 0.2], ["n4", 1], ["n5", 1]] as const) {
      world.timeoutJitter.set(name, timeoutJitter);
    }
    await untilSettled(world);
  },
  async play(world) {
    const leader = leaderOf(world);
    const term = world.node(leader)?.term ?? 0;
    world.narrate(`${leader} loses power. Two of the others have the same election timeout.`);
    world.powerOff(leader);
    world.losesMessage = ({ type }, from, to) => type === "PreVote" && [from, to].sort().join() === "n2,n3";
    const candidates = (): number => world.tape.nodes.filter((name) => world.node(name)?.role === "candidate").length;
    await world.until(() => candidates() === 2, "two candidates");
    world.losesMessage = () => false;
    world.timeoutJitter.clear();
    await world.sleep(60);
    world.narrate(`Two votes for each of them: term ${term + 1} has no leader. Each picks a new timeout.`);
    await world.until(() => world.leader !== null, "a leader");
  },
};

const partition: Scene = {
  id: "partition",
  title: "A partition that heals",
  text:
    "The leader is cut off with one follower: it can still append but cannot commit, because two of five is not a majority. " +
    "The other three elect a leader and continue. When the partition heals, the old leader learns of the new term and " +
    "discards its uncommitted entries.",
  source: { file: "raft/core/log.ts", name: "reconcile" },
  world: { nodes: 5, seed: 2, server: { timeoutMs: 400 } },
  async prepare(world) {
    await untilSettled(world);
    await world.put("color", "blue");
    await untilSettled(world);
  },
  async play(world) {
    const old = leaderOf(world);
    const follower = world.tape.nodes.find((name) => name !== old) ?? "";
    world.narrate(`${old}, the leader, and ${follower} are cut off from the others.`);
    const lost = world.put("color", "red");
    await world.sleep(2);
    world.partition(old, follower);
    await world.until(() => world.leader !== old, "a leader on the other side");
    await lost;
    await world.put("color", "green");
    world.narrate(`The partition heals. ${old} learns of a later term.`);
    world.partition();
    await untilSettled(world);
    await world.get("color");
  },
};

const figure8: Scene = {
  id: "figure-8",
  title: "Figure 8 of the paper",
  text:
    "An entry from an earlier term is on three of five nodes, yet it is not committed: a node whose last entry has a " +
    "later term can still be elected and overwrite it. A leader therefore commits only entries of its own term by " +
    "counting replicas; earlier entries are committed along with them.",
  source: { file: "raft/core/leader.ts", name: "advanceCommitIndex" },
  // Send one entry per message, so that the scene can drop individual entries. With this seed, n1 leads first.
  world: { nodes: 5, seed: 4, server: { limits: { maxAppendEntries: 1 } } },
  async prepare(world) {
    for (const [name, timeoutJitter] of [["n1", 0], ["n2", 3], ["n3", 3], ["n4", 3], ["n5", 0.2]] as const) {
      world.timeoutJitter.set(name, timeoutJitter);
    }
    await untilSettled(world);
    await world.put("x", "0");
    await untilSettled(world);
  },
  async play(world) {
    const index = (world.node("n1")?.last ?? 0) + 1;
    world.narrate("(a) n1 appends an entry that only n2 receives, and loses power.");
    world.partition("n1", "n2");
    void world.put("x", "1");
    await world.until(() => world.node("n2")?.last === index, "the entry on n2");
    await world.sleep(20);
    world.powerOff("n1");
    world.narrate("(b) n5 is elected by n3 and n4. Its own entry at the same index reaches no other node.");
    world.losesMessage = (message, from) => from === "n5" && message.type === "AppendEntries";
    await world.until(() => world.leader === "n5", "n5 as leader");
    await world.sleep(30);
    world.powerOff("n5");
    world.narrate("(c) n5 loses power. n1 is back and leads again: its old entry reaches a third node.");
    // Drop the messages that carry the entry of n1's new term. If that entry reached a majority, it would commit the
    // old entry too.
    world.losesMessage = ({ type, ...message }) =>
      type === "AppendEntries" && "entries" in message && message.entries.some((entry) => entry.index > index);
    world.partition();
    world.powerOn("n1");
    const holders = (): number => world.tape.nodes.filter((name) => holds(world, name, index)).length;
    await world.until(() => world.leader === "n1" && holders() >= 3, "the old entry on three nodes");
    await world.sleep(60);
    world.narrate(`Entry ${index} is on a majority. It is not committed, because it is from an earlier term.`);
    await world.sleep(100);
    world.narrate(
      "(d) n1 loses power. n5 can still be elected, since its last entry has a later term, and overwrites the old entry.",
    );
    world.powerOff("n1");
    world.losesMessage = () => false;
    world.timeoutJitter.set("n5", 0);
    world.powerOn("n5");
    await world.until(() => world.leader === "n5", "n5 as leader again");
    await untilSettled(world);
  },
};

/** Whether a node has the entry that n1 appended at `index` in term 2. */
function holds(world: World, name: string, index: number): boolean {
  const frame = world.node(name);
  return frame !== undefined && frame.last >= index && frame.runs.findLast(([from]) => from <= index)?.[1] === 2;
}

const snapshot: Scene = {
  id: "snapshot",
  title: "A snapshot for a lagging follower",
  text:
    "One node is down while the others keep writing and compact their logs into a snapshot of the state. When the node " +
    "returns, the entries that it needs are gone, so the leader sends the snapshot, followed by the rest of the log.",
  source: { file: "raft/core/leader.ts", name: "startSnapshot" },
  world: { nodes: 3, seed: 1, server: { maxRaftState: 1_500 } },
  async prepare(world) {
    await untilSettled(world);
  },
  async play(world) {
    const leader = leaderOf(world);
    const away = world.tape.nodes.find((name) => name !== leader) ?? "";
    world.narrate(`${away} loses power. The others continue.`);
    world.powerOff(away);
    for (let count = 1; (world.node(leader)?.snapshot ?? 0) === 0 && count < 20; count++) {
      await world.put(`photo${count}`, "pixels ".repeat(60));
    }
    await world.put("color", "blue");
    world.narrate(`${away} is back. The entries that it needs have been compacted.`);
    world.powerOn(away);
    await untilSettled(world);
  },
};

/** All scenes, in teaching order. */
export const scenes: readonly Scene[] = [election, splitVote, partition, figure8, snapshot];
