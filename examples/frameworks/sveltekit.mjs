/**
 * A server for SvelteKit, because that of `adapter-node` waits 30 seconds for an open stream. Do not prerender a page
 * that uses `globalThis.clerk`.
 *
 *     npx vite build
 *     NODE_ENV=production node sveltekit.mjs
 */
import { createServer } from "node:http";
import { clerk, server } from "./balsa.mjs";
import { shutdown } from "./shutdown.mjs";

globalThis.clerk = clerk;
const handler = process.env.NODE_ENV === "production"
  ? (await import("./build/handler.js")).handler
  : (await (await import("vite")).createServer({ server: { middlewareMode: true } })).middlewares;

const web = createServer(handler).listen(process.env.PORT ?? 8000, "127.0.0.1");
process.on("SIGTERM", async () => {
  await server.close({ graceMs: 5000, waitFor: shutdown(web) });
  process.exit();
});
