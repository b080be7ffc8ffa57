/**
 * A rate limiter that allows each client ten requests in each window of ten seconds. Three web servers share the counts.
 *
 *     deno task example limiter
 *     for i in 1 2 3 4 5 6; do curl 127.0.0.1:8001; curl 127.0.0.1:8002; done
 */
import { CallError, replicate, ReplicatedMap } from "@balsa/balsa";

const [id = "n1"] = Deno.args;
const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

const maxRequests = 10;
const windowMs = 10_000;

const limiter = await replicate({
  id,
  listen: peers[id] ?? "",
  peers,
  dataDir: `./data/limiter/${id}`,
  state: () => ({ clients: new ReplicatedMap<string, number>() }),
  every: { forget: windowMs },
  commands: {
    /** Counts a request, and returns how many requests the client has made in this window. */
    count: ({ clients }, client: string) => clients.update(client, (count) => count + 1, 0),
    forget: ({ clients }) => clients.clear(),
  },
});

const web = Deno.serve({ hostname: "127.0.0.1", port: 8000 + Number(id.slice(1)) }, async (request, { remoteAddr }) => {
  const client = request.headers.get("x-api-key") ?? remoteAddr.hostname;
  // Fails open: without a quorum, all requests pass.
  const count = await limiter.call.count(client, { timeoutMs: 500 }).catch((error) => {
    if (error instanceof CallError) return 0;
    throw error;
  });
  if (count <= maxRequests) return new Response(`Hello ${client}, this is ${id}\n`);
  const headers = { "retry-after": `${windowMs / 1000}` };
  return new Response(`Too many requests: wait ${windowMs / 1000} s\n`, { status: 429, headers });
});

// Closing hands over the leadership, so the other nodes need not wait for an election.
Deno.addSignalListener("SIGTERM", async () => {
  await Promise.race([web.shutdown(), new Promise((resolve) => setTimeout(resolve, 5000))]); // a client may stall
  await limiter.close();
  Deno.exit();
});
