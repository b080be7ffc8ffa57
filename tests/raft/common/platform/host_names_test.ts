/** Tests host names with the runtime's own DNS lookup. This test also runs on Node and Bun. */
import { assert, assertEquals } from "@std/assert";
import { parseAddress } from "../../../../raft/common/ports/network.ts";
import { discardSocket } from "../../../../raft/common/platform/race.ts";
import { realNetwork } from "../../../../raft/common/platform/real_network.ts";

Deno.test("real network: resolves localhost, and connects by name or to a chosen IP address", async () => {
  const listener = await realNetwork.listen("127.0.0.1:0", discardSocket);
  try {
    const address = `localhost:${parseAddress(listener.address).port}`;
    assert((await realNetwork.resolve?.(address))?.ips.includes("127.0.0.1"));
    discardSocket(await realNetwork.connect(address));
    const socket = await realNetwork.connect(address, { ip: "127.0.0.1" });
    discardSocket(socket);
    assertEquals(socket.remoteAddress, listener.address);
  } finally {
    listener.close();
  }
});
