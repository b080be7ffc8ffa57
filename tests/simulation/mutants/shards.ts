/**
 * Bugs in how shards move between groups.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

export const shardMutants: readonly Mutant[] = [
  {
    name: "gained-shard-served-at-once",
    origin: "rules of shards/machine/moves.ts",
    file: "kv/shards/machine/moves.ts",
    find: "      this.state.gaining.set(shard, new GainingShard(source, [], this.options));\n",
    replace: "      this.#arrived(shard, this.newShard(), []);\n",
    whyItMatters: "the new owner serves an empty shard",
    swarm: "shards",
    provokes: ["linearizability"],
  },
  {
    name: "lost-shard-served-on",
    origin: "rule 2 of shards/machine/moves.ts",
    file: "kv/shards/machine/moves.ts",
    find: "    serving.delete(shard);\n",
    replace: "",
    whyItMatters: "two groups execute commands for one shard",
    swarm: "shards",
  },
  {
    name: "dropped-before-it-is-whole",
    origin: "rule 3 of shards/machine/moves.ts",
    file: "kv/shards/machine/moves.ts",
    find: '      case "more":\n        return accepted;\n',
    replace: '      case "more": {\n' +
      "        obligations.set(copyKey(chunk), { shard, ...incoming.source });\n" +
      "        return accepted;\n" +
      "      }\n",
    whyItMatters: "the former owner drops the only copy while it is in transit",
    swarm: "shards",
  },
  {
    name: "sessions-left-behind",
    origin: "thesis 6.3: the sessions are a part of the state",
    file: "raft/rsm/service/server/sessions.ts",
    find: "        this.#sessions = table;\n",
    replace: "        this.#sessions = this.emptyTable();\n",
    whyItMatters: "a call that is retried after its shard has moved is not deduplicated",
    swarm: "shards",
  },
];
