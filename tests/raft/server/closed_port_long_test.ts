import { KvServer } from "../../../mod.ts";
import type { Network } from "../../../raft/common/ports/network.ts";
import { realPlatform, servePort } from "../../../raft/server/open.ts";
import { freePorts } from "../../support/free_ports.ts";

const real = realPlatform.network;

/** A program's own network, whose listener passes on nothing but `close`. */
const wrapped: Network = {
  async listen(address, accept) {
    const listener = await real.listen(address, accept);
    return { address: listener.address, close: () => listener.close() };
  },
  connect: (address, options) => real.connect(address, options),
};

async function runNode(listen: string, dataDir: string): Promise<void> {
  await using server = await KvServer.start({ id: "n1", listen, peers: { n1: listen }, dataDir, onEvent() {} });
  await using clerk = server.clerk();
  await clerk.put("key", "value");
}

async function runPort(listen: string, network: Network): Promise<void> {
  const options = { id: "n1", clusterName: "balsa", clusterId: "q7w2", listen, platform: { ...realPlatform, network } };
  await using _port = await servePort(options, { readRequest: () => null, onRequest() {} });
}

const users: Record<string, (listen: string, dataDir: string) => Promise<void>> = {
  "a node": runNode,
  "a server without a node": (listen) => runPort(listen, real),
  "a server on a custom network": (listen) => runPort(listen, wrapped),
};

for (const [who, openAndClose] of Object.entries(users)) {
  Deno.test(`a program can bind the port as soon as ${who} has closed`, async () => {
    const dataDir = await Deno.makeTempDir();
    await using _removal = { [Symbol.asyncDispose]: () => Deno.remove(dataDir, { recursive: true }) };
    const [port] = freePorts(1);
    // Closing races with the release of the port, so one round may pass by luck.
    for (let round = 0; round < 40; round++) {
      await openAndClose(`127.0.0.1:${port}`, dataDir);
      Deno.listen({ hostname: "127.0.0.1", port }).close();
    }
  });
}
