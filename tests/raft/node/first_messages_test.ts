/** The course limits the calls of a new, idle cluster. */
import { assertEquals, assertLessOrEqual } from "@std/assert";
import { ReplicatedStateMachine } from "../../../raft/mod.ts";
import { Simulation } from "../../../raft/testing/mod.ts";
import { frameHeaderBytes } from "../../../raft/wire/frame.ts";
import { decodeMessage } from "../../../raft/wire/message_codec.ts";
import { slow } from "../../support/slow.ts";
import { Journal } from "./support/journal.ts";

/** Returns the calls of three new nodes in their first 550 ms. A handshake, or a request with its reply, is one. */
async function firstCalls(seed: number, oneWayMs: number): Promise<number> {
  using simulation = new Simulation({ seed, network: { latency: { minMs: oneWayMs / 2, maxMs: oneWayMs * 1.5 } } });
  const peers = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };
  // Interceptors see no handshakes, but a node that sends a message has dialled its receiver.
  const dialled = new Set<string>();
  let requests = 0;
  simulation.network.intercept(({ role, from, to, bytes }) => {
    if (role !== "peer") return null;
    const item = bytes.slice(frameHeaderBytes);
    // Keepalives and pings are CBOR arrays of at most one item.
    const message = item[0]! <= 0x81 ? null : decodeMessage(item);
    if (message !== null) dialled.add(`${from} ${to}`);
    if (!message?.type.endsWith("Reply")) requests += 1;
    return null;
  });
  return await simulation.run(async () => {
    const servers = await Promise.all(
      Object.entries(peers).map(([id, listen]) => {
        const platform = simulation.process(id).start();
        return ReplicatedStateMachine.start({ id, listen, peers, machine: new Journal(), dataDir: "data", platform });
      }),
    );
    await simulation.sleep(550);
    assertEquals(servers.filter((server) => server.status().role === "leader").length, 1);
    return dialled.size + requests;
  });
}

slow.test("a new cluster makes at most 30 calls in its first 550 ms", async () => {
  for (const oneWayMs of [1, 5]) {
    for (let seed = 1; seed <= 20; seed++) {
      assertLessOrEqual(await firstCalls(seed, oneWayMs), 30, `seed ${seed}, ${oneWayMs} ms one way`);
    }
  }
});
