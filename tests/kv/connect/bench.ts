/**
 * Compares the throughput of `Deno.openKv` on three nodes with its throughput on a local file. Unlike production nodes,
 * the three nodes share one machine and its disk.
 *
 * Usage: `deno run -A tests/kv/connect/bench.ts`
 *
 * @module
 */
import { Gateway } from "./gateway.ts";

/** A program that uses only Deno's API. Prints calls per second. */
const program = `
const [url, file] = Deno.args;
const inFlight = [1, 16, 64];
const durationMs = 2_000;
const stores = { file: await Deno.openKv(file), "three nodes": await Deno.openKv(url) };
const calls = { set: (kv, at) => kv.set(["bench", at % 1000], "a value of some thirty characters"), get: (kv, at) => kv.get(["bench", at % 1000]) };
const rows = [];
for (const [call, run] of Object.entries(calls)) {
  for (const count of inFlight) {
    const row = { call, "in flight": count };
    for (const [name, kv] of Object.entries(stores)) {
      const startMs = performance.now();
      let done = 0;
      await Promise.all(Array.from({ length: count }, async () => {
        while (performance.now() - startMs < durationMs) await run(kv, done++);
      }));
      row[name] = Math.round(done / (performance.now() - startMs) * 1_000);
    }
    rows.push(row);
  }
}
console.table(rows);
for (const kv of Object.values(stores)) kv.close();
`;

await using gateway = await Gateway.open();
const { stdout, stderr } = await gateway.run(program, `${gateway.nodes.directory}/file.db`).output();
console.log(new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr));
