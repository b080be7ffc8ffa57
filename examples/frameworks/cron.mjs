/**
 * node-cron, where the first instance to claim a tick runs the job. Import this module in your app.
 *
 * Set `timezone`, or the job runs once in each instance's zone. `noOverlap` holds only within one instance; across
 * instances, take a lock. At a stop, add node-cron's `shutdown(graceMs)` to the `waitFor` of `close`.
 */
import { cronCoordinator } from "@balsa/balsa/adapters";
import { schedule, setRunCoordinator } from "node-cron";
import { server } from "./balsa.mjs";

setRunCoordinator(cronCoordinator(server.clerk({ timeoutMs: 4000 })));
schedule("* * * * * *", ({ date }) => console.log("tick", date), {
  name: "report",
  distributed: true,
  timezone: "UTC",
});
