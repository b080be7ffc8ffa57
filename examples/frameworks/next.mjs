/**
 * A server for Next.js, because `next start` waits forever for an open stream, and never for a job. Use
 * `globalThis.clerk` in server components, actions and routes, as app/visits/route.js does. Also copy next.config.mjs.
 *
 *     npx next build
 *     NODE_ENV=production node next.mjs
 *
 * Keep the data directory out of git and container images. Balsa does not run in the Edge runtime. Next.js rejects
 * these files if package.json has `"type": "commonjs"`.
 */
import next from "next";
import { createServer } from "node:http";
import { clerk, server } from "./balsa.mjs";
import { shutdown } from "./shutdown.mjs";

globalThis.clerk = clerk;
const app = next({ dev: process.env.NODE_ENV !== "production" });
await app.prepare();

const web = createServer(app.getRequestHandler()).listen(process.env.PORT ?? 8000, "127.0.0.1");
process.on("SIGTERM", async () => {
  await server.close({ graceMs: 5000, waitFor: shutdown(web).then(() => app.close()) });
  process.exit();
});
