/**
 * A node of `main.ts`, on Deno or Node; its argument is its options as JSON. SIGUSR2 requests a snapshot, and SIGTERM
 * closes it. It logs warnings, and exits when its standard input closes.
 *
 * @module
 */
import process from "node:process";
import { KvServer } from "../../../mod.ts";

process.stdin.on("end", () => process.exit()).resume();
const server = await KvServer.start(JSON.parse(process.argv[2] ?? ""));
process.on("SIGUSR2", () => server.service.node.requestSnapshot());
process.on("SIGTERM", () => void server.close().then(() => process.exit()));
console.error("started");
