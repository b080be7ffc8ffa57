/**
 * A program that closes nothing. Arguments: what it does, a node of the store, a node of a replicated state, and a folder
 * with certificates if they need them. Its last line is "done", unless it goes on.
 *
 * @module
 */
import process from "node:process";
import { Clerk, connect, Lock, type Replicated } from "../../mod.ts";

/** The state that it uses, and its command. */
export interface Counter {
  /** How often it was visited. */
  visits: number;
}

/** What the program calls. */
export type Commands = { visit(state: Counter): number };

const [, , part = "", store = "", state = "", directory = ""] = process.argv;
const files = { cert: `${directory}/client.crt`, key: `${directory}/client.key`, ca: `${directory}/ca.crt` };
const options = directory === "" ? {} : { tls: files };
const clerk = new Clerk([store], options);

const parts: Record<string, () => Promise<void>> = {
  async idle() {
    await clerk.put("color", "blue");
    const counter = connect<Replicated<Counter, Commands>>([state], options);
    await counter.call.visit();
    for await (const visits of counter.follow(({ visits }) => visits)) if (visits > 0) break;
    const watch = clerk.watch({ key: "color" });
    const event = watch.next();
    await watch.started;
    await clerk.put("color", "green");
    await event;
    // The last one waits when the watch ends.
    const next = watch.next();
    await clerk.get("color");
    await watch.return();
    await next;
    await (await new Lock(clerk, "lock").acquire()).release();
    console.log("done");
  },
  async watch() {
    const watch = clerk.watch({ key: "step" });
    await watch.started;
    console.log("watching");
    for await (const event of watch) {
      if (event.kind !== "put") continue;
      console.log(event.value);
      if (event.value === "done") break;
    }
  },
  async follow() {
    for await (const visits of connect<Replicated<Counter, Commands>>([state], options).follow((all) => all.visits)) {
      console.log(visits);
    }
  },
  async lock() {
    await new Lock(clerk, "held", { leaseMs: 1_500 }).acquire();
    console.log("held");
  },
  async call() {
    void clerk.put("late", "yes", { timeoutMs: 60_000 }).then(() => console.log("done"));
    console.log("called");
    await Promise.resolve();
  },
};
// Not awaited: an `await` at the top level that nothing holds is an error, and not an early end.
void parts[part]?.();
