/** Tests that a listener is silent once it is closed. */
import { assertEquals } from "@std/assert";
import type { Network, Refuse } from "../../../raft/common/ports/network.ts";
import { WireListener } from "../../../raft/wire/listener.ts";
import { ManualClock } from "../../support/manual_clock.ts";

Deno.test("listener: a handshake that fails after the listener was closed is not reported", async () => {
  let refuse: Refuse | undefined;
  const network: Network = {
    connect: () => Promise.reject(new Error("unused")),
    listen(address, _accept, onRefused) {
      refuse = onRefused;
      return Promise.resolve({ address, close() {} });
    },
  };
  const messages: string[] = [];
  const listener = await WireListener.listen(network, "a:1", {
    clusterName: "balsa",
    nodeId: "n1",
    clock: new ManualClock(),
    onPeer() {},
    onClient() {},
    emit: (_event, message) => void messages.push(message),
  });
  refuse?.("b:2", "before");
  listener.close();
  refuse?.("b:2", "after");
  assertEquals(messages, ["Refused a connection from b: before"]);
});
