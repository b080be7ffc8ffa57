/**
 * Fills an embedded node, requests its `/metrics`, and prints a {@link Scrapes} as JSON. Runs on Deno, Node and Bun, with
 * the arguments `DIRECTORY HTTP_ADDRESS KEYS`.
 *
 * @module
 */
import process from "node:process";
import { KvServer } from "../../kv/mod.ts";

/** The output of this program. */
export interface Scrapes {
  readonly quotaBytes: number;
  /** The CPU time of each request, including the client's. */
  readonly cpuMs: readonly number[];
}

const batchKeys = 1_000;
const requests = 21;

const [dataDir = "", http = "", keys] = process.argv.slice(2);
const listen = "127.0.0.1:0";
const server = await KvServer.start({ id: "n1", listen, peers: { n1: listen }, dataDir, http, onEvent() {} });
const clerk = server.clerk({ timeoutMs: 60_000 });
for (let first = 0; first < Number(keys); first += batchKeys) {
  await Promise.all(Array.from({ length: batchKeys }, (_, offset) => clerk.put(`users/${first + offset}`, "value")));
}

const cpuMs: number[] = [];
while (cpuMs.length < requests) {
  const before = process.cpuUsage();
  const text = await (await fetch(`http://${http}/metrics`)).text();
  const { user, system } = process.cpuUsage(before);
  if (!text.includes("process_heap_bytes")) throw new Error(`Cannot measure /metrics: it answered ${text}`);
  cpuMs.push((user + system) / 1000);
}
console.log(JSON.stringify({ quotaBytes: server.status().quotaBytes, cpuMs } satisfies Scrapes));
await clerk.close();
await server.close();
