/** Dials that wait for an event. */
import { assertEquals, assertRejects } from "@std/assert";
import { gatedNetwork } from "../../../../raft/common/platform/gated_network.ts";
import { noNetwork } from "../../../../raft/common/platform/local_connections.ts";

Deno.test("gatedNetwork: a dial waits for the gate, and an aborted one is never made", async () => {
  const dialled: string[] = [];
  const connect = (address: string) => {
    dialled.push(address);
    return Promise.reject(new Error("refused"));
  };
  const gate = Promise.withResolvers<void>();
  const network = gatedNetwork({ ...noNetwork, connect }, gate.promise);
  const abort = new AbortController();
  const waiting = network.connect("waiting:1");
  const aborted = network.connect("aborted:1", abort);
  abort.abort(new Error("closed"));
  await assertRejects(() => aborted, Error, "closed");
  await assertRejects(() => network.connect("late:1", abort), Error, "closed");
  assertEquals(dialled, []);
  gate.resolve();
  await assertRejects(() => waiting, Error, "refused");
  assertEquals(dialled, ["waiting:1"]);
});
