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
export const upgradeSteps: readonly UpgradeStep[] = [];

/** The names of the tests that run a passage which the last release's guides lack, by their file in `tests/`. */
export const testsOfNewPassages: Readonly<Record<string, readonly RegExp[]>> = {};
