// Stops during a tick of node-cron, as examples/frameworks/cron.mjs advises. The tick's write must succeed.
import { cronCoordinator } from "@balsa/balsa/adapters";
import { schedule, setRunCoordinator, shutdown } from "node-cron";
import { setTimeout } from "node:timers/promises";
import { clerk, server } from "./balsa.mjs";

const started = Promise.withResolvers();
setRunCoordinator(cronCoordinator(clerk));
schedule("* * * * * *", async () => {
  started.resolve();
  await setTimeout(500);
  console.log("reports", await clerk.increment("reports"));
}, { name: "report", distributed: true, noOverlap: true });

await started.promise;
await server.close({ graceMs: 60_000, waitFor: shutdown(60_000) });
