/** In-memory connections beside a real port. */
import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { setImmediate } from "node:timers";
import type { Socket } from "../../../../raft/common/ports/network.ts";
import { deliverLater } from "../../../../raft/common/platform/delivery_queue.ts";
import { noNetwork, withLocalConnections } from "../../../../raft/common/platform/local_connections.ts";
import { MemorySocket } from "../../../../raft/common/platform/memory.ts";
import { realNetwork } from "../../../../raft/common/platform/real_network.ts";
import { realTime } from "../../../../raft/common/runtime/host_time.ts";
import { freeAddress } from "../../../support/free_ports.ts";
import { until } from "../../../support/until.ts";
import { networkContract } from "../ports/network_contract.ts";

networkContract("local connections", () => ({
  network: withLocalConnections(realNetwork, () => "").clients,
  get listenAddress() {
    return freeAddress();
  },
  deadAddress: "127.0.0.1:1",
  until,
  [Symbol.asyncDispose]: () => Promise.resolve(),
}));

Deno.test("local connections: clients reach both addresses in memory, and the node itself dials", async () => {
  const advertised = freeAddress();
  const { node, clients } = withLocalConnections(realNetwork, () => advertised);
  const listener = await node.listen(freeAddress(), (socket) => socket.close("done"));
  const { address } = listener;
  const sockets = await Promise.all([clients.connect(address), clients.connect(advertised), node.connect(address)]);
  for (const socket of sockets) socket.close("done");
  listener.close();
  assertEquals(sockets.map((socket) => socket instanceof MemorySocket), [true, true, false]);
});

Deno.test("local connections: bytes of an earlier microtask arrive although the writer closes, as over TCP", async () => {
  const [near, far] = MemorySocket.pair("127.0.0.1:1");
  const received = [];
  const closed = new Promise((resolve) => far.start({ data: (bytes) => received.push(...bytes), closed: resolve }));
  near.write(Uint8Array.of(7));
  await Promise.resolve();
  near.close("done");
  await closed;
  assertEquals(received, [7]);
});

Deno.test("local connections: a series of slow deliveries lets real sockets be read", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  using writer = await Deno.connect(listener.addr);
  using reader = await listener.accept();
  let reads = 0;
  const exchange = (async () => {
    for (; reads < 3; reads++) await Promise.all([reader.read(new Uint8Array(2)), writer.write(Uint8Array.of(1))]);
  })();
  let turns = 0;
  for (; reads < 3; turns++) {
    await new Promise(deliverLater);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 11);
  }
  await exchange;
  // Without the pauses, each read waits for about sixty turns.
  assert(turns < 60, `three reads took ${turns} turns`);
});

Deno.test("local connections: a reply arrives in a microtask, and a request waits for a turn", async () => {
  const { node, clients } = withLocalConnections(noNetwork, () => "node:1");
  const events: string[] = [];
  const accepted = Promise.withResolvers<Socket>();
  await node.listen("node:1", accepted.resolve);
  const near = await clients.connect("node:1");
  const far = await accepted.promise;
  const requested = Promise.withResolvers<void>();
  near.start({ data: () => events.push("reply"), closed() {} });
  far.start({ data: () => requested.resolve(void events.push("request")), closed() {} });
  near.write(Uint8Array.of(1));
  far.write(Uint8Array.of(2));
  for (let microtask = 0; microtask < 100; microtask++) await null;
  assertEquals(events, ["reply"]);
  await requested.promise;
  near.close("done");
});

Deno.test("local connections: a loop of quick calls makes at most 32 of them in 64 turns, which end with a poll", async () => {
  // On a busy machine, a slice could otherwise end with a timer instead of its empty turns.
  const nowMs = realTime.nowMs();
  using _ = stub(realTime, "nowMs", () => nowMs);
  let turns = 0;
  let isOver = false;
  const countTurns = () => {
    turns++;
    if (!isOver) setImmediate(countTurns);
  };
  countTurns();
  for (let call = 0; call < 10 * 32; call++) await new Promise(deliverLater);
  isOver = true;
  // Ten slices take 608 turns, without the empty ones of the last.
  assert(turns >= 9 * 64, `${turns} turns`);
});
