/**
 * A rate limiter that allows each client ten requests in ten seconds. Three web servers share the counts.
 *
 *     deno task example limiter
 *     for i in 1 2 3 4 5 6; do curl 127.0.0.1:8001; curl 127.0.0.1:8002; done
 */
import { replicate, ReplicatedMap } from "@balsa/balsa";

const [id = "n1"] = Deno.args;
const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

const maxRequests = 10;
const windowMs = 10_000;

const limiter = await replicate({
  id,
  listen: peers[id] ?? "",
  peers,
  dataDir: `./data/limiter/${id}`,
  state: () => ({ clients: new ReplicatedMap<string, { count: number; endMs: number }>() }),
  commands: {
    /** Counts a request. Returns how many milliseconds the client must wait, or 0 if the request is allowed. */
    count({ clients }, client: string) {
      let window = clients.get(client) ?? { count: 0, endMs: 0 };
      if (window.endMs <= Date.now()) window = { count: 0, endMs: Date.now() + windowMs };
      if (window.count === maxRequests) return window.endMs - Date.now();
      clients.set(client, { ...window, count: window.count + 1 });
      return 0;
    },
    forget({ clients }) {
      for (const [client, { endMs }] of clients.entries()) if (endMs <= Date.now()) clients.delete(client);
    },
  },
});
setInterval(() => limiter.call.forget().catch(() => {}), 60_000);

/** Responds with 429 to a client that exceeds the limit. Fails open: without a quorum, all requests pass. */
async function limited(client: string, answer: () => Response): Promise<Response> {
  const waitMs = await limiter.call.count(client, { timeoutMs: 500 }).catch(() => 0);
  if (waitMs === 0) return answer();
  const seconds = Math.ceil(waitMs / 1000);
  return new Response(`Too many requests: wait ${seconds} s\n`, {
    status: 429,
    headers: { "retry-after": `${seconds}` },
  });
}

Deno.serve({ hostname: "127.0.0.1", port: 8000 + Number(id.slice(1)) }, (request, { remoteAddr }) => {
  const client = request.headers.get("x-api-key") ?? remoteAddr.hostname;
  return limited(client, () => new Response(`Hello ${client}, this is ${id}\n`));
});
