/**
 * The cost of a request for `/metrics` to a large node. The environment variable `RUNTIME` may name a Node (24 or later)
 * or a Bun to run the node on.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { freeAddress } from "../../support/free_ports.ts";
import { median } from "../measure.ts";
import { outputOf } from "../peers/processes.ts";
import type { Findings } from "../report.ts";
import type { Scrapes } from "../scraped_node.ts";

const script = fileURLToPath(new URL("../scraped_node.ts", import.meta.url));
const storeKeys = 500_000;

/** The command that runs a script on this Deno. */
export const onDeno: readonly string[] = [Deno.execPath(), "run", "-A", "--no-config"];

/** Runs `scraped_node.ts` with a runtime's command. */
export async function scrape([program = "", ...flags]: readonly string[], keys: number): Promise<Scrapes> {
  using stack = new DisposableStack();
  const directory = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  return JSON.parse(await outputOf(program, [...flags, script, directory, freeAddress(), `${keys}`]));
}

export async function metrics(): Promise<Findings> {
  const runtime = Deno.env.get("RUNTIME");
  const { quotaBytes, cpuMs } = await scrape(runtime === undefined ? onDeno : [runtime], storeKeys);
  return {
    tables: [{
      title: "A request for /metrics",
      note: `median of ${cpuMs.length} requests, including the client's work; the goal is under 20 ms`,
      columns: ["runtime", "keys", "quota MiB", "CPU ms"],
      rows: [[runtime ?? "deno", storeKeys, quotaBytes / 2 ** 20, median(cpuMs)]],
    }],
    charts: [],
  };
}
