import { assertEquals } from "@std/assert";
import { Batch, Call } from "../../../../../../raft/rsm/service/client/calls/calls.ts";
import { ClientSession } from "../../../../../../raft/rsm/service/client/session/session_manager.ts";

/** Creates a batch with one command for each of the given bytes. */
function batchOf(...bytes: number[]): Batch {
  const batch = new Batch("commands");
  for (const byte of bytes) {
    const call = new Call(batch, byte, 0, Infinity, () => {});
    call.begin = batch.writer.length;
    batch.writer.integer(byte);
    call.end = batch.writer.length;
    batch.calls.push(call);
  }
  return batch;
}

Deno.test("ClientSession: lowestSerial is the first unfinished serial number, even when a batch is split", () => {
  const session = new ClientSession(7);
  const [first, second, third] = [batchOf(1, 2, 3, 4), batchOf(5), batchOf(6, 7)];
  for (const batch of [first, second, third]) session.assignSerials(batch);
  assertEquals([first, second, third].map((batch) => batch.firstSerial), [1, 5, 6]);
  assertEquals(session.lowestSerial, 1);
  const [middle, last] = [first.part(1, 3), first.part(3, 4)];
  session.complete(first, [middle, last]);
  assertEquals([session.lowestSerial, middle.session, middle.firstSerial, last.firstSerial], [2, 7, 2, 4]);
  session.complete(second);
  session.complete(last);
  assertEquals(session.lowestSerial, 2, "completing later batches changes nothing");
  session.complete(middle);
  assertEquals(session.lowestSerial, 6);
  session.complete(third);
  assertEquals([session.lowestSerial, session.hasCapacityFor(3, 3), session.hasCapacityFor(4, 3)], [8, true, false]);
});

Deno.test("ClientSession: tracks the lowest serial number across many completed batches", () => {
  const session = new ClientSession(7);
  const slow = batchOf(1);
  for (let round = 0; round < 500; round++) {
    if (round === 300) session.assignSerials(slow);
    const batch = batchOf(1, 2);
    session.assignSerials(batch);
    session.complete(batch);
    assertEquals(session.lowestSerial, round < 300 ? 2 * round + 3 : slow.firstSerial);
  }
  session.complete(slow);
  assertEquals(session.lowestSerial, 1002);
});

Deno.test("Batch: an abandoned call is encoded as null, both in the whole batch and in its parts", () => {
  const batch = batchOf(1, 2, 3, 4);
  assertEquals(batch.items().toHex(), "01020304");
  const [, second, , last] = batch.calls;
  for (const call of [second, last]) if (call !== undefined) call.isAbandoned = true;
  assertEquals(batch.items().toHex(), "01f603f6");
  assertEquals([batch.part(0, 1), batch.part(1, 4)].map((part) => part.items().toHex()), ["01", "f603f6"]);
});
