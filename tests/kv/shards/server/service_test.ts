/** Watches of a shard that leaves its group. */
import { assertStringIncludes } from "@std/assert";
import { GroupService } from "../../../../kv/shards/server/service.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { CborWriter } from "../../../../raft/encoding/cbor_writer.ts";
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
  const service = new GroupService({ machine, node: { replica, opened: { clock: new ManualClock() } } } as never);
  const index = machine.state.serving.get(1)!.store.history.index + 1;
  const query = { kind: "watch", key: "", isPrefix: true, index, offset: 0, maxBytes: 1_000 } as const;
  const client = { isOpen: true, version: currentVersion, caller: { isNode: true, address: "", token: "" } };
  const replies = new CborWriter();
  const request = { kind: "wait", query, waitMs: 5_000 } as const;
  service.handle({ kind: "shard", shard: 1, request }, (reply) => (reply as BodyWriter)(replies), client, () => {});
  assertStringIncludes(new TextDecoder().decode(replies.view()), "no longer serves this query");
});
