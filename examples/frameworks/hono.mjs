/**
 * Hono on Deno.
 *
 *     deno add npm:hono
 *     deno run -A hono.mjs
 */
import { Hono } from "hono";
import { clerk, server } from "./balsa.mjs";
import { serve } from "./serve.mjs";

const app = new Hono();
app.get("/", async (c) => c.json({ visits: await clerk.increment("visits") }));

const web = serve(app.fetch);
Deno.addSignalListener("SIGTERM", async () => {
  await server.close({ graceMs: 5000, waitFor: web.shutdown() });
  Deno.exit();
});
