// deno-lint-ignore-file explicit-module-boundary-types -- Node runs it as JavaScript
/**
 * What the drill adds to a recipe: a route for slow requests, and a job. It listens for no signal and closes nothing.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

/** Reads the body, takes some time, and then needs the store. `body` is a stream, or text that is already read. */
export async function answer(clerk, id, body) {
  console.log(`begun ${id}.`);
  const value = typeof body === "string" ? body : await text(body);
  await sleep(200);
  await clerk.put(`drill/${id}`, value);
  return "stored";
}

/** Does the same for a request of the Fetch API. */
export async function respond(clerk, request) {
  return new Response(await answer(clerk, request.headers.get("drill-id"), request.body));
}

/** Reports the end of each stream's watch, and starts a worker. A job runs until the drill creates `release`. */
export function work(clerk) {
  const watch = clerk.watch.bind(clerk);
  clerk.watch = (target, options) => {
    if (target.prefix === "scores/") options.signal.addEventListener("abort", () => console.log("watch ended"));
    return watch(target, options);
  };
  clerk.queue("queues/drill").work(async (job) => {
    console.log("job begun");
    while (!existsSync("release")) await sleep(20);
    await job.complete({ then: [{ kind: "put", key: "drill/job", value: `attempt ${job.attempt}` }] });
  });
}
