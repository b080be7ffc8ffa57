/**
 * A webhook queue. Submit a job to any node. The webhook is sent when it is due, and retried with exponential backoff
 * until the receiver accepts it. Submitting a job twice with the same Idempotency-Key header adds it only once.
 *
 *     deno task example jobs
 *     curl 127.0.0.1:8001 -d '{ "url": "http://127.0.0.1:8001/echo", "body": "hello", "inMs": 3000 }'
 *     curl 127.0.0.1:8002    # list the pending jobs
 */
import { replicate, ReplicatedMap } from "@balsa/balsa";
import { serve } from "./lib/serve.ts";

interface Job {
  readonly url: string;
  readonly body: string;
  readonly inMs?: number;
}

const [id = "n1"] = Deno.args;
const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

const queue = await replicate({
  id,
  listen: peers[id] ?? "",
  peers,
  dataDir: `./data/jobs/${id}`,
  state: () => ({ count: 0, pending: new ReplicatedMap<number, Job>() }),
  commands: {
    add(state, { url, body, inMs = 0 }: Job, context) {
      const number = ++state.count;
      state.pending.set(number, { url: new URL(url).href, body });
      context.after(inMs, "send", { number, url, body });
      return number;
    },
    accepted: ({ pending }, number: number) => pending.delete(number),
  },
  effects: {
    /** Runs until it succeeds. Every attempt has the same idempotency key, so the receiver can ignore duplicates. */
    async send({ number, url, body }: Job & { number: number }, { id: key, signal }): Promise<void> {
      const response = await fetch(url, { method: "POST", body, headers: { "idempotency-key": key }, signal });
      await response.body?.cancel();
      if (!response.ok) throw new Error(`${url} answered ${response.status}`);
      await queue.call.accepted(number, { signal });
      console.log(`${id}: ${url} accepted job ${number}`);
    },
  },
});

const web = serve(8000 + Number(id.slice(1)), async (request) => {
  if (new URL(request.url).pathname === "/echo") return new Response(`${id} received: ${await request.text()}\n`);
  if (request.method !== "POST") return Response.json(await queue.read(({ pending }) => pending));
  const idempotencyKey = request.headers.get("idempotency-key");
  return Response.json(await queue.call.add(await request.json(), { idempotencyKey }), { status: 202 });
});

// Closing hands over the leadership, so the other nodes need not wait for an election.
Deno.addSignalListener("SIGTERM", async () => {
  await Promise.race([web.shutdown(), new Promise((resolve) => setTimeout(resolve, 5000))]); // a client may stall
  await queue.close();
  Deno.exit();
});
