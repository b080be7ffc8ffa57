import { KvServer } from "../../../mod.ts";
import { freePorts } from "../../support/free_ports.ts";

Deno.test("a program can bind a node's port as soon as the node has closed", async () => {
  const dataDir = await Deno.makeTempDir();
  await using _removal = { [Symbol.asyncDispose]: () => Deno.remove(dataDir, { recursive: true }) };
  const [port] = freePorts(1);
  const listen = `127.0.0.1:${port}`;
  // Closing races with the release of the port, so one round may pass by luck.
  for (let round = 0; round < 40; round++) {
    const server = await KvServer.start({ id: "n1", listen, peers: { n1: listen }, dataDir, onEvent() {} });
    {
      await using clerk = server.clerk();
      await clerk.put("key", "value");
    }
    await server.close();
    Deno.listen({ hostname: "127.0.0.1", port }).close();
  }
});
