/**
 * Live updates. After `balsa put scores/ada 3`, every open tab of updates.html shows the score. For that command, give
 * the node in balsa.mjs a port.
 *
 *     deno run -A updates.mjs
 */
import { eventStream } from "@balsa/balsa/http";
import { clerk, server } from "./balsa.mjs";
import { serve } from "./serve.mjs";

const page = await Deno.readTextFile("updates.html");

const web = serve((request) => {
  if (new URL(request.url).pathname === "/events") return eventStream(clerk, { prefix: "scores/" }, request);
  return new Response(page, { headers: { "content-type": "text/html; charset=utf-8" } });
});
Deno.addSignalListener("SIGTERM", async () => {
  await server.close({ graceMs: 5000, waitFor: web.shutdown() });
  Deno.exit();
});
