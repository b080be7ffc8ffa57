/**
 * `docs/flags.md` is generated, and must match the definitions of the commands.
 *
 * @module
 */
import { assert, assertMatch } from "@std/assert";
import { flagsPage, flagsPageUrl } from "../../tools/flags_page.ts";

Deno.test("docs/flags.md is current", async () => {
  const isCurrent = await Deno.readTextFile(flagsPageUrl) === flagsPage();
  assert(isCurrent, "docs/flags.md is out of date; run `deno task build:flags` and commit the page");
});

Deno.test("docs/flags.md shows defaults and inherited flags, and a variable only for a setting", () => {
  const sectionOf = (name: string): string =>
    flagsPage().split(/^#+ /m).find((text) => text.startsWith(`balsa ${name}\n`)) ?? "";
  assertMatch(sectionOf("node"), /^\| `--cluster <name>` \| .* Default: balsa\. \| `BALSA_CLUSTER` \|$/m);
  assertMatch(sectionOf("member add"), /#connection-flags/);
  assertMatch(sectionOf("del"), /^\| `--prefix[^`]*` \| .* \| +\|$/m);
});
