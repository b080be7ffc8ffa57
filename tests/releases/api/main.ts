/**
 * Records the API of a release in `RELEASE_api.json.gz`:
 *
 * ```sh
 * deno run -A tests/releases/api/main.ts RELEASE CHECKOUT
 * ```
 *
 * @module
 */
import { gzipSync } from "node:zlib";
import { readCheckout } from "./read.ts";

const [release, checkout] = Deno.args;
if (release === undefined || checkout === undefined) {
  console.error("Usage: deno run -A tests/releases/api/main.ts RELEASE CHECKOUT");
  Deno.exit(2);
}
const api = await readCheckout(checkout);
await Deno.writeFile(new URL(`../${release}_api.json.gz`, import.meta.url), gzipSync(JSON.stringify(api)));
