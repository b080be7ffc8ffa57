/**
 * What `guides_long_test.ts` must know about the changes since the last release. Empty both lists when you record a
 * release.
 *
 * @module
 */

/** An edit that a reader of the last release's guides must make. */
export interface UpgradeStep {
  /** Words from the instruction in the top section of `CHANGELOG.md`. */
  readonly changelog: string;
  /** The files to edit, as a pattern such as `docs/{store,locks}.md`. The default is all the guides and examples. */
  readonly files?: string;
  /** Every match is replaced, so a regular expression needs the flag `g`. */
  readonly find: string | RegExp;
  readonly replace: string;
  /** A file in `tests/` that fails without the edit. The default is `e2e/guides/guides_long_test.ts`. */
  readonly neededBy?: string;
}

/** Applied in order. For example: `{ changelog: "Rename `wait` to `waitMs`", find: "wait:", replace: "waitMs:" }`. */
export const upgradeSteps: readonly UpgradeStep[] = [
  ...([
    ['["ada", url]);', '["ada", url], { tx });'],
    ["({ ...old, savedAt }));", "({ ...old, savedAt }), { tx });"],
    ['equals: ["ada"] }) >= 4', 'equals: ["ada"], tx }) >= 4'],
    ["await save(url, savedAt);", 'await bookmarks.insert({ owner: "ada", url, tags: ["ci"], savedAt }, { tx });'],
    [/\(\) => (owners\.update\(job\.data, .*)\), \{ job \}/g, "(tx) => $1, { tx }), { job }"],
  ] as const).map(([find, replace]) => ({
    changelog: "Give `{ tx }` to each call",
    files: "{docs/modelling.md,examples/bookmarks.ts}",
    find,
    replace,
    neededBy: "docs/modelling_test.ts",
  })),
];

/** The names of the tests that run a passage which the last release's guides lack, by their file in `tests/`. */
export const testsOfNewPassages: Readonly<Record<string, readonly RegExp[]>> = {
  "docs/lost_token_long_test.ts": [/with the node key/],
  "e2e/guides/sqlite_long_test.ts": [/the guide's statements/],
};
