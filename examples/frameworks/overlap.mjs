/**
 * Overlapping deploys on one machine. Some hosts stop the old process only when the new one is healthy, but only one
 * can open the data directory. So the new process waits for it in the background, and calls whichever node has the
 * port.
 *
 * Start the new process on another `PORT`, switch your proxy to it, and send SIGTERM to the old one. Calls wait for the
 * new node, and take effect once.
 *
 * For your own state, use `replicate(…)` and `connect([listen])` likewise. The old commands run until the old process
 * stops. The client holds a second copy of the state, so halve `quotaBytes`.
 */
import { Clerk, KvServer } from "@balsa/balsa";
import { serve } from "./serve.mjs";

const listen = "127.0.0.1:7001";
const stopping = new AbortController();
const options = { listen, dataDir: "./data/overlap", busyTimeoutMs: Infinity, busySignal: stopping.signal };
const starting = KvServer.start(options).catch((error) => {
  if (error !== stopping.signal.reason) throw error;
});
const clerk = new Clerk([listen]);

const web = serve(async () => {
  return Response.json({ visits: await clerk.increment("visits") });
});
Deno.addSignalListener("SIGTERM", async () => {
  await clerk.close({ graceMs: 5000, waitFor: web.shutdown() });
  stopping.abort(); // in case this process is still waiting
  await (await starting)?.close();
  Deno.exit();
});
