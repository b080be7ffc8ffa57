/**
 * The process of one coordinator of `balsa mapreduce run`. It uses no third-party package.
 *
 * @module
 */
import { CoordinatorServer } from "../../mapreduce/mod.ts";
import { runAsChild } from "../process/run_server.ts";

/** Runs the coordinator that the arguments of this process describe. */
export function runCoordinatorProcess(): Promise<never> {
  return runAsChild((options) => {
    // A new node that is alone first waits for the members of an earlier cluster to dial it, unless its own entry in
    // `peers` has port 0. A job's coordinator has no earlier cluster.
    const isAlone = Object.keys(options.peers ?? {}).length === 1;
    return CoordinatorServer.start(isAlone ? { ...options, peers: { [options.id]: "127.0.0.1:0" } } : options);
  });
}

if (import.meta.main) await runCoordinatorProcess();
