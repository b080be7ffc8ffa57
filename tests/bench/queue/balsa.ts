/**
 * `balsa.ts [ADDRESS…]`: Balsa's queue, on an embedded node if no address is given. Each worker has its own Clerk.
 *
 * @module
 */
import { Clerk, KvServer } from "../../../mod.ts";
import { jobData, serve } from "./workloads.ts";

const server = Deno.args.length > 0
  ? null
  : await KvServer.start({ dataDir: await Deno.makeTempDir(), listen: "none", onEvent() {} });
const connect = (): Clerk => server?.clerk() ?? new Clerk(Deno.args);
const producer = connect();
const queue = producer.queue("jobs");
let claims = 0;

function countClaims(clerk: Clerk): void {
  const txn = clerk.txn.bind(clerk);
  clerk.txn = (transaction, options) => {
    for (const step of transaction.then ?? []) {
      if (step.kind === "put" && step.key.startsWith("jobs/@running/")) claims++;
    }
    return txn(transaction, options);
  };
}

await serve({
  add: () => queue.add(jobData),
  put: () => producer.put("key", jobData.text),
  claims: () => claims,
  work(handler, concurrency) {
    const clerk = connect();
    countClaims(clerk);
    const worker = clerk.queue("jobs").work(handler, { concurrency });
    return () => worker.close().then(() => clerk.close());
  },
});
