/**
 * Tests what lets a node batch the requests of different clients, on whichever runtime executes this module.
 *
 * @module
 */
import { assert } from "@std/assert";
import type { Socket } from "../../raft/ports/network.ts";
import { realNetwork } from "../../raft/platform/real_network.ts";
import { until } from "../support/until.ts";

Deno.test("network: sockets that become readable together are read before a microtask runs", async () => {
  const count = 16;
  let [accepted, received] = [0, 0];
  const seenByMicrotasks = new Set<number>();
  const data = (): void => {
    received++;
    queueMicrotask(() => seenByMicrotasks.add(received));
  };
  const listener = await realNetwork.listen("127.0.0.1:0", (socket) => {
    accepted++;
    socket.start({ data, closed() {} });
  });
  const clients: Socket[] = [];
  while (clients.length < count) {
    const socket = await realNetwork.connect(listener.address);
    socket.start({ data() {}, closed() {} });
    clients.push(socket);
  }
  await until(() => accepted === count);
  for (const socket of clients) socket.write(Uint8Array.of(1));
  await until(() => received === count);
  for (const socket of clients) socket.close("the test is over");
  listener.close();
  assert(seenByMicrotasks.size < count / 2, `${count} sockets were read in ${seenByMicrotasks.size} batches`);
});
