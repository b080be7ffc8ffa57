/**
 * A quick check that `tools/browser.ts` has a stand-in for everything that the library imports from Node's modules.
 *
 * @module
 */
import { assertStringIncludes } from "@std/assert";
import { scriptFor } from "../../tools/targets.ts";
import { slow } from "../support/slow.ts";

slow.test("the playground bundles for a browser; if not, add the missing import to tools/browser.ts", async () => {
  assertStringIncludes(await scriptFor("web/playground/playground.ts"), "Figure 8 of the paper");
});
