/** A group's service: watches of a shard that leaves, and requests that are held when it closes. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { GroupService } from "../../../../kv/shards/server/service.ts";
import { notGivenReply } from "../../../../kv/shards/protocol.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { CborWriter } from "../../../../raft/common/encoding/cbor_writer.ts";
import type { BodyWriter } from "../../../../raft/wire/rpc.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { configuration, threeGroups } from "../some_groups.ts";

Deno.test("shards: a watch is answered at once if its shard leaves while its read is being confirmed", () => {
  const { one } = threeGroups();
  const { machine } = one;
  const replica = {
    node: { readableState: { currentTerm: 1 } },
    readWith(query: Parameters<typeof machine.query>[0], _consistency: string, callback: (outcome: object) => void) {
      const answer = machine.query(query);
      one.configure(configuration(2, 2, 2));
      callback({ kind: "done", answer });
    },
  };
  const service = new GroupService(
    { machine, node: { replica, opened: { clock: new ManualClock(), members: {} } } } as never,
  );
  const index = machine.state.serving.get(1)!.store.history.index + 1;
  const query = { kind: "watch", key: "", isPrefix: true, index, offset: 0, maxBytes: 1_000 } as const;
  const client = { isOpen: true, version: currentVersion, caller: { isNode: true, address: "", token: "" } };
  const replies = new CborWriter();
  const request = { kind: "wait", query, waitMs: 5_000 } as const;
  service.handle({ kind: "shard", shard: 1, request }, (reply) => (reply as BodyWriter)(replies), client, () => {});
  assertStringIncludes(new TextDecoder().decode(replies.view()), "no longer serves this query");
});

Deno.test("shards: a server that closes before it has caught up answers the fetches that it holds", () => {
  const { machine } = threeGroups().one;
  const replica = { node: { hasCaughtUp: false, readableState: { currentTerm: 1 } } };
  const service = new GroupService(
    { machine, node: { replica, opened: { clock: new ManualClock(), members: {} } } } as never,
  );
  const client = { isOpen: true, version: currentVersion, caller: { isNode: true, address: "", token: "" } };
  const fetch = { kind: "fetch", shard: 1, source: { group: 1, frozenAt: 2, since: 2 }, offset: 0, by: 2 } as const;
  const replies: unknown[] = [];
  service.handle(fetch, (reply) => replies.push(reply), client, () => {});
  assertEquals(replies, []);
  service.close();
  assertEquals(replies, [notGivenReply("behind")]);
});
