/** The answer to the shared poll of a prefix watch. */
import { assert, assertEquals } from "@std/assert";
import { maxAnswerChanges } from "../../../../kv/limits.ts";
import { firstConfiguration } from "../../../../kv/shards/config.ts";
import { prefixPoll } from "../../../../kv/shards/server/legacy_watch_shards.ts";
import { configuration, configureAll, Group } from "../some_groups.ts";

Deno.test("prefixPoll: a shard whose changes exceed the answer's limit on their number keeps its position", () => {
  const group = new Group(1);
  configureAll([group], firstConfiguration(2), configuration(1, 1, 1));
  const put = { kind: "put", key: "k", value: "" } as const;
  for (let at = 0; at <= maxAnswerChanges; at++) {
    group.run({ kind: "shard", shard: Math.min(at, 1), command: { kind: "plain", commands: [put] } });
  }
  const positions = [0, 1].map((shard) => ({ shard, index: 1, offset: 0 }));
  const query = { kind: "watchShards", prefix: "", positions, maxBytes: 2 ** 20 } as const;
  const answer = prefixPoll(group.machine, query).look(query);
  assert(answer !== null && "shards" in answer);
  assertEquals(answer.shards.map(({ changes, index }) => [changes.length, index]), [[1, 2], [0, 1]]);
});
