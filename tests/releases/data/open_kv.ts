/**
 * Writes or prints entries with Deno's own client: `deno run --unstable-kv open_kv.ts write|read URL`. This script runs
 * as a separate process because `Deno.openKv` requires `--unstable-kv`.
 *
 * @module
 */
const [action, url] = Deno.args;
using kv = await Deno.openKv(url);
if (action === "write") {
  await kv.set(["users", "ann"], { age: 36, at: new Date(0) });
  await kv.set(["bytes", new Uint8Array([1, 2])], new Uint8Array([9]));
  await kv.atomic().sum(["visits"], 5n).commit();
  await kv.atomic().sum(["visits"], 2n).commit();
} else {
  for await (const { key, value } of kv.list({ prefix: [] })) console.log(key, value);
}
