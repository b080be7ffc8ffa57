/**
 * Tests that no released name disappears. This covers exports, methods, parameters, options, commands and flags, as
 * listed by `names.ts`.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { encodeHex } from "@std/encoding/hex";
import { currentNames, listedNames, missingNames } from "./names.ts";
import { archiveOf, releases } from "./releases.ts";

const current = await currentNames();

for (const { name: release, namesHash } of releases) {
  Deno.test(`names of ${release}: every released name still exists`, async () => {
    const missing = missingNames(await listedNames(release), current);
    if (missing.length === 0) return;
    throw new Error(
      `These names of release ${release} are missing or have incompatible parameters:\n${missing.join("\n")}\n` +
        "Programs and scripts depend on them. Restore them, at least as aliases of their replacements.",
    );
  });

  Deno.test(`names of ${release}: the list is unchanged since the release`, async () => {
    const list = await Deno.readFile(archiveOf(release, "names.txt"));
    const hash = encodeHex(await crypto.subtle.digest("SHA-256", list));
    assertEquals(
      hash,
      namesHash,
      `${
        archiveOf(release, "names.txt")
      } must never change: restore it from Git, and restore any missing names in the source`,
    );
  });
}

Deno.test("names: every name added since the last release still exists", async () => {
  const missing = missingNames(await listedNames("next"), current);
  if (missing.length === 0) return;
  throw new Error(
    `tests/releases/next.txt lists names that are missing or have incompatible parameters:\n${missing.join("\n")}\n` +
      "They have not been released yet. If the change is intended, run: deno run -A tests/releases/names.ts --write",
  );
});

Deno.test("names: every public name is in a list, so that nothing is published by accident", async () => {
  const lists = await Promise.all([...releases.map(({ name }) => name), "next"].map(listedNames));
  const listed = new Set(lists.flat());
  assertEquals(
    current.filter((name) => !listed.has(name)),
    [],
    "A published name can never be removed. If these names are meant to be public, run: deno run -A tests/releases/names.ts --write",
  );
});

Deno.test("names: parameters may be added if they are optional", () => {
  const changes: [listed: string, current: string, isMissing: boolean][] = [
    ["Clerk.get(key)", "Clerk.get(key)", false],
    ["Clerk.get(key)", "Clerk.get(key, options?)", false],
    ["Clerk.get(key)", "Clerk.get(key?)", false],
    ["Clerk.get(key)", "Clerk.get(key, options)", true],
    ["Clerk.get(key, options?)", "Clerk.get(key)", true],
    ["Clerk.get(key, options?)", "Clerk.get(options, key)", true],
    ["Clerk.get(key)", "Clerk.getValue(key)", true],
    ["Platform.fileSystem(directory)", "Platform.fileSystem", false],
    ["balsa put --json", "balsa put --text", true],
  ];
  for (const [listed, found, isMissing] of changes) {
    assertEquals(missingNames([listed], [found]), isMissing ? [listed] : [], `${listed} became ${found}`);
  }
});
