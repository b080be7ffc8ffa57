/**
 * Tests how a leader offers its leadership to other voters.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { RaftEvent } from "../../../../raft/core/message.ts";
import { HandOver } from "../../../../raft/node/leadership/hand_over.ts";
import { settle } from "../../../support/manual_clock.ts";
import { contextWith } from "../support/context.ts";

Deno.test("an offer transfers leadership to the first candidate; only one offer is in flight at a time", async () => {
  const events: RaftEvent[] = [];
  const handOver = new HandOver(contextWith({ enqueue: (event) => events.push(event) }), undefined, () => true);
  handOver.offerTo([]);
  handOver.offerTo(["n2", "n3"]);
  handOver.offerTo(["n3"]);
  await settle();
  assertEquals(events.splice(0), [{ type: "transferLeader", to: "n2" }]);
  handOver.offerTo(["n3"]);
  await settle();
  assertEquals(events, [{ type: "transferLeader", to: "n3" }]);
});
