/**
 * Records the API of a release in `VERSION/api.json.gz`:
 *
 * ```sh
 * deno run -A tests/releases/api/main.ts VERSION CHECKOUT
 * ```
 *
 * @module
 */
import { gzipSync } from "node:zlib";
import { readCheckout } from "./read.ts";
import { archiveOf } from "../releases.ts";

const [release, checkout] = Deno.args;
if (release === undefined || checkout === undefined) {
  console.error("Usage: deno run -A tests/releases/api/main.ts VERSION CHECKOUT");
  Deno.exit(2);
}
const api = await readCheckout(checkout);
await Deno.writeFile(archiveOf(release, "api.json.gz"), gzipSync(JSON.stringify(api)));
