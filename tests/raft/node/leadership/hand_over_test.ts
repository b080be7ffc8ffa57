/**
 * Tests how a leader offers its leadership to other voters.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import type { RaftEvent } from "../../../../raft/core/message.ts";
import type { Raft } from "../../../../raft/core/raft.ts";
import { HandOver } from "../../../../raft/node/leadership/hand_over.ts";
import { settle } from "../../../support/manual_clock.ts";
import { contextWith } from "../support/context.ts";

Deno.test("an offer transfers leadership to the first candidate; only one offer is in flight at a time", async () => {
  const events: RaftEvent[] = [];
  const handOver = new HandOver(contextWith({ enqueue: (event) => events.push(event) }), () => true);
  handOver.offerTo([]);
  handOver.offerTo(["n2", "n3"]);
  handOver.offerTo(["n3"]);
  await settle();
  assertEquals(events.splice(0), [{ type: "transferLeader", to: "n2" }]);
  handOver.offerTo(["n3"]);
  await settle();
  assertEquals(events, [{ type: "transferLeader", to: "n3" }]);
});

Deno.test("a leader that stops awaits a transfer in progress, unless its target has exited", async () => {
  const eventsOf = async (transferTarget: string | null, exited: string[] = []): Promise<RaftEvent[]> => {
    const events: RaftEvent[] = [];
    const progress = [{ id: "n2", matchIndex: 1, silentTicks: 0 }];
    const status = { transferTarget, progress, configuration: { voters: ["n1", "n2", "n3"] } };
    const raft = { role: "leader", status: () => status } as unknown as Raft;
    const handOver = new HandOver(contextWith({ raft, enqueue: (event) => events.push(event) }), () => true);
    for (const id of exited) handOver.peerExited(id);
    const ended = handOver.run();
    handOver.endWait();
    await ended;
    return events;
  };
  assertEquals(await eventsOf(null), [{ type: "transferLeader", to: "n2" }]);
  assertEquals(await eventsOf("n3"), []);
  assertEquals(await eventsOf("n3", ["n3"]), [{ type: "transferLeader", to: "n2" }]);
});
