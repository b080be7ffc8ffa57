/**
 * Bugs in fast failover, which replaces a dead leader before the election timeout, and in stepping down.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const follower = "raft/core/follower.ts";
const transport = "raft/wire/tcp_transport.ts";

/** Runs with the focus "flaps", which cut the leader's links briefly and repeatedly, expose all of these mutants. */
export const failoverMutants: readonly Mutant[] = [
  {
    name: "early-vote-under-a-lease",
    origin: "thesis 6.4.1: servers do not vote within an election timeout of hearing from a leader",
    file: follower,
    find: "  if (request.usesLease) state.ticksSincePromise = 0;\n",
    replace: "",
    whyItMatters: "a leader that was wrongly presumed dead serves stale reads under its lease",
    provokes: ["leader-lease"],
  },
  {
    name: "lease-of-rounds-that-asked-for-none",
    origin: "a lease rests on the followers' promises, which they give only on request (specific to Balsa)",
    file: "raft/core/leader.ts",
    find: "reply.readRound > (leadership.lease?.afterRound ?? Infinity);",
    replace: "reply.readRound > (leadership.lease === null ? 0 : -1);",
    whyItMatters: "the first lease reads rely on followers that are free to elect another leader",
  },
  {
    name: "dead-by-a-closed-port",
    origin: "a refused connection does not prove that the process has exited (specific to Balsa)",
    file: transport,
    find: "const hello = this.#finished.get(id);",
    replace: "const hello = this.#finished.get(id) ?? this.#inbound.get(id)?.hello;",
    whyItMatters: "a leader is replaced although all followers can hear it",
  },
  {
    name: "dead-again-and-again",
    origin: "a process that was wrongly reported dead must not be reported again (specific to Balsa)",
    file: transport,
    find: "    if (this.#dead.get(id) === hello.run) return;\n",
    replace: "",
    whyItMatters: "every network glitch causes an election",
  },
  {
    name: "vote-on-hearsay",
    origin: "thesis 4.2.3: a server that hears from a leader does not vote, even if other servers hear no leader",
    file: follower,
    find: `return state.role === "leader" || state.ticksSinceLeader < state.config.electionTimeoutTicks;`,
    replace: `return state.role === "leader" || state.ticksSincePromise < state.config.electionTimeoutTicks;`,
    whyItMatters: "the leader is deposed when a single node loses contact with it",
  },
  {
    name: "dead-leader-heard-in-vain",
    origin: "thesis 4.2.3: a server that hears from a leader does not vote",
    file: follower,
    find: "  state.ticksSinceLeader = 0;\n",
    replace: "  if (state.ticksSinceLeader < state.config.electionTimeoutTicks) state.ticksSinceLeader = 0;\n",
    whyItMatters: "a node that once presumed its leader dead keeps voting for any candidate",
  },
  {
    name: "new-leader-replaced-at-once",
    origin: "back-to-back elections leave no time for writes (specific to Balsa)",
    file: "raft/core/state.ts",
    find: "    if (leader !== null) this.ticksSincePromise = 0;\n",
    replace: "",
    whyItMatters: "a flaky network deposes one leader after another",
  },
  {
    name: "candidacy-repeated-before-durable",
    origin: "paper Figure 2: a candidate's own vote is a vote like any other",
    knownBug: 17,
    file: "raft/core/candidate.ts",
    find: "else effects.sendAfterPersist({",
    replace: `else effects[state.electionElapsedTicks > 0 ? "send" : "sendAfterPersist"]({`,
    whyItMatters: "a candidate with a slow disk loses power and then votes for another candidate",
  },
  {
    name: "cut-off-reported-as-not-done",
    origin: "Redis-Raft 23",
    knownBug: 14,
    file: "raft/node/commands.ts",
    find: `for (const { callback } of failed) callback({ kind: "unknown", reason });`,
    replace: `for (const { callback } of failed) {
      callback(
        reason === "noQuorum"
          ? { kind: "notDone", reason: "timeout", leader: this.#leader }
          : { kind: "unknown", reason },
      );
    }`,
    whyItMatters: "a write is reported as not done, and the next leader commits it",
  },
].map((mutant) => ({ ...mutant, focus: "flaps" }));
