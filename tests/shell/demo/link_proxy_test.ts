import { assertEquals } from "@std/assert";
import { LinkProxy } from "../../../shell/demo/demo_cluster.ts";

/** Starts an echo server. */
function echo(): { port: number; close(): Promise<void> } {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const serving = (async () => {
    const connections: Promise<void>[] = [];
    try {
      for await (const connection of listener) {
        connections.push(connection.readable.pipeTo(connection.writable).catch(() => {}));
      }
    } catch {
      // The listener or the connection was closed.
    }
    await Promise.all(connections);
  })();
  return {
    port: listener.addr.port,
    close: () => {
      listener.close();
      return serving;
    },
  };
}

/** Sends a byte and resolves to the echoed byte, or to null if the connection closes. */
async function bounce(connection: Deno.Conn, byte: number): Promise<number | null> {
  await connection.write(Uint8Array.of(byte));
  const buffer = new Uint8Array(1);
  const count = await connection.read(buffer).catch(() => null);
  return count === null ? null : buffer[0] ?? null;
}

Deno.test("a link holds bytes back while it is cut, and delivers them when it is restored", async () => {
  const server = echo();
  const link = new LinkProxy(server.port);
  const connection = await Deno.connect({ hostname: "127.0.0.1", port: Number(link.address.split(":")[1]) });
  assertEquals(await bounce(connection, 1), 1);
  link.cut();
  let isBack = false;
  const second = bounce(connection, 2).finally(() => isBack = true);
  // Wait for twenty direct round trips, so that the byte on the cut link would have had enough time to come back.
  const direct = await Deno.connect({ hostname: "127.0.0.1", port: server.port });
  for (let round = 0; round < 20; round += 1) await bounce(direct, 3);
  assertEquals(isBack, false);
  link.cut(); // Idempotent: a single restore still reopens the link.
  link.restore();
  assertEquals(await second, 2);
  for (const open of [connection, direct]) open.close();
  link[Symbol.dispose]();
  await server.close();
});

Deno.test("a connection made while the link is cut works once the link is restored", async () => {
  const server = echo();
  const link = new LinkProxy(server.port);
  link.cut();
  const connection = await Deno.connect({ hostname: "127.0.0.1", port: Number(link.address.split(":")[1]) });
  const first = bounce(connection, 1);
  link.restore();
  assertEquals(await first, 1);
  connection.close();
  link[Symbol.dispose]();
  await server.close();
});

Deno.test("disposing of a link closes its connections", async () => {
  const server = echo();
  const link = new LinkProxy(server.port);
  const connection = await Deno.connect({ hostname: "127.0.0.1", port: Number(link.address.split(":")[1]) });
  assertEquals(await bounce(connection, 1), 1);
  link[Symbol.dispose]();
  assertEquals(await connection.read(new Uint8Array(1)).catch(() => null), null);
  connection.close();
  await server.close();
});
