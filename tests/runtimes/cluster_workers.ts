/**
 * Lets two workers of `node:cluster` listen on the port that is given as the argument, and prints their outcomes.
 *
 * @module
 */
import cluster from "node:cluster";
import { once } from "node:events";
import process from "node:process";
import { realNetwork } from "../../raft/common/platform/real_network.ts";

if (cluster.isWorker) {
  process.on("disconnect", () => process.exit());
  process.send?.(await realNetwork.listen(`127.0.0.1:${process.argv[2]}`, () => {}).then(() => "listens", String));
} else {
  for (let count = 0; count < 2; count++) console.log((await once(cluster.fork(), "message"))[0]);
  for (const worker of Object.values(cluster.workers ?? {})) worker?.process.kill("SIGKILL");
  process.exit();
}
