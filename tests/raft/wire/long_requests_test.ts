import { assertEquals } from "@std/assert";
import { DenoNetwork } from "../../../raft/common/platform/real_network.ts";
import { realClock } from "../../../raft/common/ports/clock.ts";
import { RpcClient } from "../../../raft/wire/rpc_client.ts";
import { EchoServer } from "./echo_server.ts";

Deno.test("rpc: the bytes of a long request stay intact when the socket reads the next ones", async () => {
  const kept: unknown[] = [];
  await using server = await EchoServer.start({
    handler: (request, respond) => {
      kept.push(request);
      respond(null);
    },
  });
  const options = { clock: realClock, timeoutMs: 5_000 };
  const client = await RpcClient.connect(new DenoNetwork(), server.listener.address, options);
  // The read buffer grows until a request fits into one read.
  const sent = Array.from({ length: 8 }, (_, at) => new Uint8Array(20_000).fill(at));
  for (const bytes of sent) await new Promise((resolve) => client.call(bytes, resolve));
  client.close();
  assertEquals(kept.map((bytes) => [...new Set(bytes as Uint8Array)]), sent.map((_, at) => [at]));
});
