/**
 * Prepared scenes: what happens in them is done by the production code; they only cut power and links, lose messages and
 * write.
 *
 * @module
 */
import type { World, WorldOptions } from "./world.ts";

export interface Scene {
  /** Its name in the page's address. */
  readonly id: string;
  /** Its title. */
  readonly title: string;
  /** What there is to see. */
  readonly text: string;
  /** Where the code is that does it. */
  readonly source: { readonly file: string; readonly name: string };
  /** The cluster that it plays on. */
  readonly world: WorldOptions;
  /** Happens out of sight. */
  prepare(world: World): Promise<void>;
  /** Happens in view. */
  play(world: World): Promise<void>;
}

/** The leader, which there must be. */
function leaderOf(world: World): string {
  if (world.leader === null) throw new Error("This scene needs a leader");
  return world.leader;
}

/** A leader that has committed something, and followers that know. */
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
    "Every follower waits for a leader: the ring around it runs out. The first whose time is over asks the others for " +
    "their votes, and a majority makes it the leader of a new term. Heartbeats then keep the rings full, until the leader dies.",
  source: { file: "raft/core/candidate.ts", name: "startElection" },
  world: { nodes: 5, seed: 1 },
  async prepare(world) {
    await world.until(() => world.tape.nodes.every((name) => (world.node(name)?.last ?? 0) > 0), "all nodes");
  },
  async play(world) {
    world.tell("There is no leader. Whose time runs out first?");
    await untilSettled(world);
    await world.sleep(300);
    const leader = leaderOf(world);
    world.tell(`${leader} leads, and loses power.`);
    world.powerOff(leader);
    await world.until(() => world.leader !== null, "the next leader");
    await world.sleep(300);
    world.tell(`${leader} is back: it hears of the new term, and follows.`);
    world.powerOn(leader);
  },
};

const splitVote: Scene = {
  id: "split-vote",
  title: "A split vote",
  text:
    "Two nodes campaign at the same moment. Usually one yields when it hears of the other, but here those messages are lost. " +
    "Each gets half of the votes, so this term has no leader. Both draw a new timeout, and one of them is first the next time.",
  source: { file: "raft/core/state.ts", name: "resetElectionTimer" },
  world: { nodes: 5, seed: 24 },
  async prepare(world) {
    for (const [name, patience] of [["n1", 0], ["n2", 0.2], ["n3", 0.2], ["n4", 1], ["n5", 1]] as const) {
      world.patience.set(name, patience);
    }
    await untilSettled(world);
  },
  async play(world) {
    const leader = leaderOf(world);
    const term = world.node(leader)?.term ?? 0;
    world.tell(`${leader} loses power. Two of the others have drawn the same time to wait.`);
    world.powerOff(leader);
    world.losesMessage = ({ type }, from, to) => type === "PreVote" && [from, to].sort().join() === "n2,n3";
    const candidates = (): number => world.tape.nodes.filter((name) => world.node(name)?.role === "candidate").length;
    await world.until(() => candidates() === 2, "two candidates");
    world.losesMessage = () => false;
    world.patience.clear();
    await world.sleep(60);
    world.tell(`Two votes for each of them: term ${term + 1} has no leader. They wait, each for another time.`);
    await world.until(() => world.leader !== null, "a leader");
  },
};

const partition: Scene = {
  id: "partition",
  title: "A partition that heals",
  text:
    "The leader is cut off with one follower: it can still append, but never commit, since two are no majority. The other " +
    "three elect a leader and go on. When the links are back, the old leader hears of the new term and gives up what it had " +
    "not committed.",
  source: { file: "raft/core/log.ts", name: "reconcile" },
  world: { nodes: 5, seed: 2, server: { timeoutMs: 400 } },
  async prepare(world) {
    await untilSettled(world);
    await world.put("color", "blue");
    await untilSettled(world);
  },
  async play(world) {
    const old = leaderOf(world);
    const friend = world.tape.nodes.find((name) => name !== old) ?? "";
    world.tell(`${old}, the leader, and ${friend} are cut off from the others.`);
    const lost = world.put("color", "red");
    await world.sleep(2);
    world.partition(old, friend);
    await world.until(() => world.leader !== old, "a leader on the other side");
    await lost;
    await world.put("color", "green");
    world.tell(`The links are back. ${old} hears of a later term.`);
    world.partition();
    await untilSettled(world);
    await world.get("color");
  },
};

const figure8: Scene = {
  id: "figure-8",
  title: "Figure 8 of the paper",
  text:
    "An entry of an earlier term is on three of five nodes, and is not committed all the same. Another node, whose last " +
    "entry is of a later term, can still be elected, and replaces it. So a leader commits only entries of its own term by " +
    "counting; what is before them is committed along with them.",
  source: { file: "raft/core/leader.ts", name: "advanceCommitIndex" },
  // One entry in each message, so that they can be told apart.
  world: { nodes: 5, seed: 3, server: { limits: { maxAppendEntries: 1 } } },
  async prepare(world) {
    for (const [name, patience] of [["n1", 0], ["n2", 3], ["n3", 3], ["n4", 3], ["n5", 0.2]] as const) {
      world.patience.set(name, patience);
    }
    await untilSettled(world);
    await world.put("x", "0");
    await untilSettled(world);
  },
  async play(world) {
    const index = (world.node("n1")?.last ?? 0) + 1;
    world.tell("(a) n1 takes an entry that only n2 receives, and loses power.");
    world.partition("n1", "n2");
    void world.put("x", "1");
    await world.until(() => world.node("n2")?.last === index, "the entry on n2");
    await world.sleep(20);
    world.powerOff("n1");
    world.tell("(b) n5 is elected by n3 and n4. Its own entry at the same place reaches no other node.");
    world.losesMessage = (message, from) => from === "n5" && message.type === "AppendEntries";
    await world.until(() => world.leader === "n5", "n5 as leader");
    await world.sleep(30);
    world.powerOff("n5");
    world.tell("(c) n5 loses power. n1 is back and leads again: its old entry gets to a third node.");
    // Its new entry, with which it would commit the old one, does not.
    world.losesMessage = ({ type, ...message }) =>
      type === "AppendEntries" && "entries" in message && message.entries.some((entry) => entry.index > index);
    world.partition();
    world.powerOn("n1");
    const holders = (): number => world.tape.nodes.filter((name) => holds(world, name, index)).length;
    await world.until(() => world.leader === "n1" && holders() >= 3, "the old entry on three nodes");
    await world.sleep(60);
    world.tell(`Entry ${index} is on a majority. It is not committed, for it is of an earlier term.`);
    await world.sleep(100);
    world.tell(
      "(d) n1 loses power. n5 can still be elected, since its last entry is of a later term, and replaces the old one.",
    );
    world.powerOff("n1");
    world.losesMessage = () => false;
    world.patience.set("n5", 0);
    world.powerOn("n5");
    await world.until(() => world.leader === "n5", "n5 as leader again");
    await untilSettled(world);
  },
};

/** Whether a node holds the first client's entry at `index`. */
function holds(world: World, name: string, index: number): boolean {
  const frame = world.node(name);
  return frame !== undefined && frame.last >= index && frame.runs.findLast(([from]) => from <= index)?.[1] === 2;
}

const snapshot: Scene = {
  id: "snapshot",
  title: "A snapshot for a latecomer",
  text:
    "One node is off while the others write, and forget the beginning of their logs: a snapshot of the state stands for " +
    "it. When the node is back, the entries that it needs next are gone. So the leader sends the snapshot, and after it " +
    "what is behind.",
  source: { file: "raft/core/leader.ts", name: "startSnapshot" },
  world: { nodes: 3, seed: 1, server: { maxRaftState: 1_500 } },
  async prepare(world) {
    await untilSettled(world);
  },
  async play(world) {
    const leader = leaderOf(world);
    const away = world.tape.nodes.find((name) => name !== leader) ?? "";
    world.tell(`${away} loses power. The others go on.`);
    world.powerOff(away);
    for (let count = 1; (world.node(leader)?.snapshot ?? 0) === 0 && count < 20; count++) {
      await world.put(`photo${count}`, "pixels ".repeat(60));
    }
    await world.put("color", "blue");
    world.tell(`${away} is back. What it needs next is in no log any more.`);
    world.powerOn(away);
    await untilSettled(world);
  },
};

/** All of them, in the order in which they teach. */
export const scenes: readonly Scene[] = [election, splitVote, partition, figure8, snapshot];
