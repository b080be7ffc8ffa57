/**
 * The process of one coordinator of `balsa mapreduce run`. It uses no third-party package.
 *
 * @module
 */
import { CoordinatorServer } from "../../mapreduce/mod.ts";
import { runAsChild } from "../process/run_server.ts";

/** Runs the coordinator that the arguments of this process describe. */
export const runCoordinatorProcess = (): Promise<never> => runAsChild((options) => CoordinatorServer.start(options));

if (import.meta.main) await runCoordinatorProcess();
