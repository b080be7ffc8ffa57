/**
 * Bugs in how shards are frozen on demand, and in what moves, scans and watches cost.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const group = "kv/shards/machine/machine.ts";
const snapshot = "kv/shards/machine/snapshot.ts";
const mover = "kv/shards/server/mover.ts";
const watch = "kv/shards/server/configuration_watch.ts";
const router = "kv/shards/client/router.ts";

export const transferMutants: readonly Omit<Mutant, "swarm">[] = [
  {
    name: "leaving-shards-not-in-the-snapshot",
    origin: "a snapshot holds the whole state (Raft section 7)",
    file: snapshot,
    find: "    ...[...leaving.values()].sort(byName).map(",
    replace: "    ...[...leaving.values()].filter(({ shard }) => shard < 0).sort(byName).map(",
    whyItMatters: "a replica that restores a snapshot serves a reassigned shard forever",
  },
  {
    name: "leaving-shard-sent-unfrozen",
    origin: "rule 10 of shards/machine/machine.ts",
    file: group,
    find: "    const copy = this.#reassigned(name);\n    if (copy !== undefined) {\n",
    replace: "    const found = this.#reassigned(name);\n" +
      "    const copy = found && { hosted: this.#state.serving.get(name.shard), ...found };\n" +
      "    if (copy !== undefined) {\n",
    whyItMatters: "the former owner accepts writes that the new owner never sees",
    focus: "moves",
  },
  {
    name: "transfers-frozen-at-once",
    origin: "a past failure: a join made each moving shard unavailable until all of them had moved",
    file: watch,
    find: "leader.clusterVersion >= gradualMovesSince && !mayBeReplay;",
    replace: "leader.clusterVersion >= gradualMovesSince && mayBeReplay;",
    whyItMatters: "the outage of a key grows with the data of all other moving shards",
    focus: "transfers",
  },
  {
    name: "transfers-share-the-link",
    origin: "a key is unavailable only while its own shard moves",
    file: mover,
    find: "freezes ? this.#transfers : this.#attempts;",
    replace: "this.#attempts;",
    whyItMatters: "eight shards are frozen together, and each takes eight times as long",
    focus: "transfers",
  },
  {
    name: "transfers-hint-ignored",
    origin: "a key is unavailable only while its own shard moves",
    file: router,
    find: "    return isUsable ? former : configuration",
    replace: "    return configuration",
    whyItMatters: "a client that connects during a join waits at the new owner",
    focus: "transfers",
  },
  {
    name: "transfers-timed-out",
    origin: "a past failure: below 0.5 MB/s a move never ended",
    file: "raft/wire/rpc_client.ts",
    find: "this.progressBytes > progressBytes",
    replace: "progressBytes < 0",
    whyItMatters: "each chunk is cancelled shortly before it has arrived, and is then sent again",
    focus: "transfers",
  },
  {
    name: "prefix-watch-polls-each-shard",
    origin: "a past failure: 100 idle watches of 256 shards took 16 % of a core",
    file: "kv/client/watch_set.ts",
    find: "return isWorthwhile &&",
    replace: "return !isPart && isWorthwhile &&",
    whyItMatters: "the traffic of a watch grows with the number of shards",
    focus: "transfers",
  },
  {
    name: "pages-cut-short-by-a-tag",
    origin: "a past failure: 1,000 keys under two hash tags took 49 pages",
    file: "kv/shards/client/pages.ts",
    find: "if (merged.cursor === null || missing === 0 ||",
    replace: "if (merged.cursor === null || missing >= 0 ||",
    whyItMatters: "a scan asks all shards for every few keys",
    focus: "transfers",
  },
];
