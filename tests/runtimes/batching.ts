/**
 * Tests what lets a node batch the requests of different clients, on whichever runtime executes this module.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { once } from "node:events";
import { connect } from "node:net";
import process from "node:process";
import type { Socket } from "../../raft/common/ports/network.ts";
import { realNetwork } from "../../raft/common/platform/real_network.ts";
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

// Other systems discard unread bytes at a reset, and Deno's sockets do not wait for a batch.
if (process.platform === "linux" && process.versions["deno"] === undefined) {
  Deno.test("network: bytes that wait for their batch are delivered before a reset", async () => {
    let received = 0;
    const [accepted, closed] = [Promise.withResolvers<void>(), Promise.withResolvers<string>()];
    const listener = await realNetwork.listen("127.0.0.1:0", (socket) => {
      socket.start({ data: (bytes) => void (received += bytes.length), closed: closed.resolve });
      accepted.resolve();
    });
    const client = connect({ host: "127.0.0.1", port: Number(listener.address.split(":")[1]) });
    await Promise.all([accepted.promise, once(client, "connect")]);
    client.write(new Uint8Array(100));
    client.resetAndDestroy();
    await closed.promise;
    listener.close();
    assertEquals(received, 100);
  });
}
