/**
 * A webhook queue. Submit a job to any node. The webhook is sent when it is due, and retried with exponential backoff
 * until the receiver accepts it.
 *
 *     deno task example jobs
 *     curl 127.0.0.1:8001 -d '{ "url": "http://127.0.0.1:8001/echo", "body": "hello", "inMs": 3000 }'
 *     curl 127.0.0.1:8002    # list the pending jobs
 */
import { replicate, ReplicatedMap } from "@balsa/balsa";

interface Job {
  readonly url: string;
  readonly body: string;
  readonly tries: number;
}

const [id = "n1"] = Deno.args;
const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

/** If a node dies while sending a job, another node retries the job after this timeout. */
const visibilityTimeoutMs = 30_000;
const maxBackoffMs = 3_600_000;

const queue = await replicate({
  id,
  listen: peers[id] ?? "",
  peers,
  dataDir: `./data/jobs/${id}`,
  // Jobs are sorted by due time, because each key starts with the due time.
  state: () => ({ count: 0, jobs: new ReplicatedMap<string, Job>() }),
  commands: {
    add(state, { url, body, inMs = 0 }: { url: string; body: string; inMs?: number }) {
      const key = `${Date.now() + inMs} ${++state.count}`;
      state.jobs.set(key, { url, body, tries: 0 });
      return key;
    },
    /** Hands the next due job to one caller, and reschedules it in case that caller dies. */
    take({ jobs }) {
      const [next] = jobs.entries({ to: `${Date.now()}` });
      if (next === undefined) return null;
      const [key, job] = next;
      const later = `${Date.now() + visibilityTimeoutMs} ${key.split(" ")[1]}`;
      jobs.delete(key);
      jobs.set(later, { ...job, tries: job.tries + 1 });
      return { key: later, ...job };
    },
    accepted: ({ jobs }, key: string) => jobs.delete(key),
    failed({ jobs }, key: string) {
      const job = jobs.get(key);
      if (job === undefined) return;
      const backoffMs = Math.min(500 * 2 ** job.tries, maxBackoffMs);
      jobs.delete(key);
      jobs.set(`${Date.now() + backoffMs} ${key.split(" ")[1]}`, job);
    },
  },
});

async function work(): Promise<void> {
  // Read the next due time before calling `take`, because `take` writes to the log and a read does not.
  const next = await queue.read(({ jobs }) => jobs.keys().next().value ?? "never");
  const job = parseInt(next) <= Date.now() ? await queue.call.take() : null;
  if (job === null) return await new Promise((resolve) => setTimeout(resolve, 200));
  const response = await fetch(job.url, {
    method: "POST",
    body: job.body,
    signal: AbortSignal.timeout(visibilityTimeoutMs / 2),
  })
    .catch(() => null);
  await response?.body?.cancel();
  await (response?.ok ? queue.call.accepted(job.key) : queue.call.failed(job.key));
  console.log(`${id}: ${job.url} ${response?.ok ? "accepted the job" : "failed"} after ${job.tries + 1} tries`);
}

Deno.serve({ hostname: "127.0.0.1", port: 8000 + Number(id.slice(1)) }, async (request) => {
  if (new URL(request.url).pathname === "/echo") return new Response(`${id} received: ${await request.text()}\n`);
  if (request.method === "POST") return Response.json(await queue.call.add(await request.json()), { status: 202 });
  return Response.json(await queue.read(({ jobs }) => [...jobs.entries()]));
});

for (;;) await work().catch((error) => console.error(`${id}: ${error.message}`));
