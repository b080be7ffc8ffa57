/**
 * An app for `deno serve`. At a signal, that command waits until nothing is open, so the app closes the node itself.
 * For Ctrl-C, add the same listener for SIGINT.
 *
 *     deno serve -A served.mjs
 *
 * On Deno 2.9, `deno serve` itself breaks uploads at the signal. To keep them, use serve.mjs with `deno run`.
 *
 * With `--parallel`, threads cannot share a node's directory. Run `balsa node --data ./data/node`, and use
 * `new Clerk(["127.0.0.1:7001"])` in the app. An open `mirror()` keeps its thread alive, so close it in a SIGTERM
 * listener.
 */
import { clerk, server } from "./balsa.mjs";

const pending = new Set();
export default {
  async fetch(request, info) {
    const response = Promise.allSettled([info.completed]).then(() => pending.delete(response));
    pending.add(response);
    if (new URL(request.url).pathname !== "/") return new Response(null, { status: 404 });
    return Response.json({ visits: await clerk.increment("visits") });
  },
};
Deno.addSignalListener("SIGTERM", async () => {
  await server.close({ graceMs: 5000, waitFor: Promise.all(pending) });
  Deno.exit();
});
