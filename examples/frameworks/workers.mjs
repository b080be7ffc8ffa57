/**
 * `node:cluster`. Workers cannot share a node, so the primary runs it, and each worker has a Clerk. Give the node in
 * balsa.mjs a port, such as `listen: "127.0.0.1:7001"`.
 *
 *     node workers.mjs
 */
import { Clerk } from "@balsa/balsa";
import cluster from "node:cluster";
import { once } from "node:events";
import { createServer } from "node:http";
import { shutdown } from "./shutdown.mjs";

if (cluster.isPrimary) {
  const { server } = await import("./balsa.mjs");
  const workers = [1, 2].map(() => cluster.fork({ STORE: server.address }).process);
  const waitFor = Promise.all(workers.map((worker) => once(worker, "exit")));
  process.on("SIGTERM", async () => {
    for (const worker of workers) worker.kill();
    await server.close({ graceMs: 7000, waitFor });
  });
} else {
  const clerk = new Clerk([process.env.STORE]);
  const web = createServer((_request, response) => {
    clerk.increment("visits").then(
      (visits) => response.end(JSON.stringify({ visits })),
      () => response.writeHead(503).end(),
    );
  }).listen(process.env.PORT ?? 8000, "127.0.0.1");
  process.on("SIGTERM", async () => {
    await clerk.close({ graceMs: 5000, waitFor: shutdown(web) });
    process.exit();
  });
}
