/** The real network, on Deno's and on Node's sockets: the contract, and behaviour that needs a real kernel. */
import { assertEquals, assertGreater, assertLess, assertRejects } from "@std/assert";
import { DenoNetwork, NodeNetwork } from "../../../../raft/common/platform/real_network.ts";
import type { Network, Socket } from "../../../../raft/common/ports/network.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { networkContract } from "../ports/network_contract.ts";
import { until } from "../../../support/until.ts";

/**
 * Returns an address that no other process uses. A system-assigned port is not suitable, because the system may reuse
 * the port once it is closed. Another test could then get the port. So could an outgoing connection to that port, which
 * would connect to itself.
 */
function freeAddress(): string {
  return `127.0.0.1:${freePorts(1)[0]}`;
}

/** Returns a connection between a socket accepted by `network` and a plain Deno connection. */
async function rawConnection(network: Network): Promise<{ socket: Socket; raw: Deno.TcpConn; close(): void }> {
  const { promise, resolve } = Promise.withResolvers<Socket>();
  const listener = await network.listen("127.0.0.1:0", (socket) => {
    socket.start({ data: () => {}, closed: () => {} });
    resolve(socket);
  });
  const raw = await Deno.connect({ hostname: "127.0.0.1", port: Number(listener.address.split(":")[1]) });
  const socket = await promise;
  return {
    socket,
    raw,
    close() {
      listener.close();
      socket.close("the test is over");
      raw.close();
    },
  };
}

/** Reads exactly `count` bytes. */
async function readExactly(raw: Deno.TcpConn, count: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(count);
  let length = 0;
  while (length < count) {
    const more = await raw.read(bytes.subarray(length));
    if (more === null) throw new Error(`The connection ended after ${length} of ${count} bytes`);
    length += more;
  }
  return bytes;
}

for (
  const [name, network] of Object.entries({ "deno network": new DenoNetwork(), "node network": new NodeNetwork() })
) {
  networkContract(name, () => ({
    network,
    get listenAddress() {
      return freeAddress();
    },
    deadAddress: freeAddress(),
    until,
    [Symbol.asyncDispose]: () => Promise.resolve(),
  }));

  Deno.test(`${name}: errors say what was attempted and what failed`, async () => {
    const dead = freeAddress();
    await assertRejects(() => network.connect(dead), Error, `Cannot connect to ${dead}: connection refused`);
    const listener = await network.listen("127.0.0.1:0", () => {});
    const taken = listener.address;
    await assertRejects(() => network.listen(taken, () => {}), Error, `Cannot listen on ${taken}: the port is in use`);
    listener.close();
    await assertRejects(() => network.listen("192.0.2.1:0", () => {}), Error, "this machine has no address 192.0.2.1");
    await assertRejects(() => network.connect("nowhere"), Error, 'Cannot use the address "nowhere"');
  });

  Deno.test(`${name}: writes in the same turn are coalesced into a single write`, async () => {
    const { socket, raw, close } = await rawConnection(network);
    for (let byte = 0; byte < 100; byte++) socket.write(Uint8Array.of(byte));
    assertEquals(socket.queuedBytes, 100);
    const buffer = new Uint8Array(1_000);
    // On the loopback interface, each write becomes one TCP segment, and so arrives in one read.
    assertEquals(await raw.read(buffer), 100);
    assertEquals(buffer.subarray(0, 100), Uint8Array.from({ length: 100 }, (_, at) => at));
    await until(() => socket.queuedBytes === 0);
    close();
  });

  Deno.test(`${name}: bytes that the peer does not read are queued and counted, and arrive later`, async () => {
    const { socket, raw, close } = await rawConnection(network);
    const chunk = new Uint8Array(64 * 1024);
    const total = 64 * 2 ** 20;
    for (let written = 0; written < total; written += chunk.length) socket.write(chunk);
    // The kernel buffers a few megabytes; the rest must appear in queuedBytes.
    let previous = total;
    let steadyPolls = 0;
    await until(() => {
      steadyPolls = socket.queuedBytes === previous && previous < total ? steadyPolls + 1 : 0;
      previous = socket.queuedBytes;
      return steadyPolls >= 20;
    });
    assertGreater(socket.queuedBytes, 16 * 2 ** 20);
    assertLess(socket.queuedBytes, total);
    await readExactly(raw, total);
    await until(() => socket.queuedBytes === 0);
    close();
  });

  Deno.test(`${name}: close with flush delivers the last bytes even to a client that is still sending`, async () => {
    const { socket, raw, close } = await rawConnection(network);
    // Closing with unread input would normally make the kernel send a reset, which destroys the data in flight.
    const talk = (async () => {
      try {
        for (;;) await raw.write(new Uint8Array(10_000));
      } catch {
        // The other side has closed.
      }
    })();
    socket.write(new TextEncoder().encode("go away"));
    socket.close("enough", { flush: true });
    assertEquals(new TextDecoder().decode(await readExactly(raw, 7)), "go away");
    assertEquals(await raw.read(new Uint8Array(1)), null, "the connection must close cleanly, not with a reset");
    close();
    await talk;
  });
}

Deno.test("real network: a dial aborted as it connects leaks no socket", { sanitizeResources: true }, async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  for (let round = 0; round < 5; round++) {
    const attempt = new AbortController();
    const dial = new DenoNetwork().connect(`127.0.0.1:${listener.addr.port}`, { signal: attempt.signal });
    const timer = setTimeout(() => attempt.abort());
    // Block the event loop, so that the timer and the connection are ready in the same turn.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3);
    await dial.then((socket) => socket.close("it was faster"), (error) => assertEquals(error, attempt.signal.reason));
    clearTimeout(timer);
  }
});
