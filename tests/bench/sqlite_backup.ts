/**
 * `deno task run:tests tests/bench/sqlite_backup.ts [MEGABYTES]` imports, backs up and restores a database with
 * `examples/sqlite.ts`. The peak is the highest `VmHWM` of the running nodes. Linux only.
 *
 * @module
 */
import { SqliteExample } from "../support/sqlite_example.ts";
import { roundTrip } from "../support/sqlite_round_trip.ts";

await using example = await SqliteExample.prepare();
let startMs = performance.now();
console.log("| Step | Seconds | Peak, MiB |");
await roundTrip(example, 1_000 * Number(Deno.args[0] ?? 1_000), (name) => {
  const seconds = ((performance.now() - startMs) / 1_000).toFixed(1);
  console.log(`| ${name} | ${seconds} | ${example.nodes.size === 0 ? "" : example.peakMebibytes} |`);
  startMs = performance.now();
});
