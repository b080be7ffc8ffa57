/**
 * `docs/flags.md` is generated, and must match the definitions of the commands.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { targetOptions } from "../../shell/common/target.ts";
import { commands } from "../../shell/cli/table.ts";
import { flagsPage, flagsPageUrl } from "../../tools/flags_page.ts";
import { detailsMarkdown } from "../../tools/help_markdown.ts";

const page = flagsPage();

Deno.test("docs/flags.md is current", async () => {
  const isCurrent = await Deno.readTextFile(flagsPageUrl) === page;
  assert(isCurrent, "docs/flags.md is out of date; run `deno task build:flags` and commit the page");
});

/** Returns the row of a command, with the rows of its flags. */
function rowsOf(name: string): string {
  return page.split(/^\|\*\*`/m).find((text) => text.startsWith(`${name}\``) || text.startsWith(`${name} `)) ??
    "";
}

Deno.test("docs/flags.md shows defaults and shared flags, and marks a flag that is no setting", () => {
  assertMatch(rowsOf("node"), /`--cluster <name>`\|.* Default: balsa\.\|$/m);
  assertMatch(rowsOf("cas"), /`--json`.*; `--ttl`, `--keep-ttl` as in `put`/);
  assertMatch(rowsOf("del"), /`--prefix <prefix>`†\|/);
  assertMatch(rowsOf("member add"), /^member add <name> <host:port>`/);
  assertMatch(rowsOf("put"), /^put <key> \[value\]`/);
});

Deno.test("docs/flags.md names every flag of a command in the command's rows", () => {
  for (const { name, run, options = [] } of commands) {
    const rows = rowsOf(name) || rowsOf(name.replace(/^shards /, ""));
    if (run !== undefined) assert(rows !== "", `${name} has no row`);
    for (const option of options) {
      const [flag] = /--[\w-]+/.exec(option[0]) ?? [];
      if (targetOptions.includes(option) || (flag === "--servers" && name.startsWith("shards "))) continue;
      assertMatch(rows, new RegExp(`\`${flag}[\` ]`), `${name} lacks ${flag}`);
    }
  }
});

Deno.test("docs/flags.md refers to a related command for a single flag, but not to an unrelated one", () => {
  assertMatch(rowsOf("shards leave"), /`--force` as in `shards join`/);
  assertMatch(rowsOf("disk export"), /`--prefix <prefix>`\|Only keys/);
  assertMatch(rowsOf("shards node"), /`--listen <address>`\|/);
});

Deno.test("docs/flags.md has the details of each command, or says that its help has them", () => {
  for (const { name, details } of commands) {
    const rows = rowsOf(name);
    if (details === undefined || rows === "") continue;
    assertEquals(page.includes(`### balsa ${name}\n`), !rows.includes("`--help` has details."), name);
  }
});

Deno.test("docs/flags.md shows the details of a command as prose", () => {
  const cases = [
    ["Members (--peers)", "#### Members (`--peers`)"],
    ["There are two cases:", "There are two cases:"],
    ["Run `ulimit\n-n` on <host>, within\n1. Or not.", "Run `ulimit -n` on \\<host\\>, within 1. Or not."],
    ['Give {"then":[]} or `a_b --json`.', 'Give `{"then":[]}` or `a_b --json`.'],
    ["- One\n  item.\n- Two.", "- One item.\n- Two."],
    ["1. One\n   step.\n2. Two.", "1. One step.\n2. Two."],
    ["lease ttl <id>: show it\nlease list: show all", "- `lease ttl <id>`: show it\n- `lease list`: show all"],
    ['Steps:\n  {"key":"a"}', 'Steps:\n\n```json\n{"key":"a"}\n```'],
  ];
  const details = cases.map(([help]) => help).join("\n\n").split("\n");
  assertEquals(detailsMarkdown("lease", details), cases.map(([, markdown]) => markdown));
  assertMatch(page, /^### balsa node\n\n#### Members/m);
});
