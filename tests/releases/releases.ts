/**
 * What each release has promised. A release that stores data in a new form, or has new names, adds a row and two files here:
 *
 * ```sh
 * deno run -A tests/releases/write.ts CHECKOUT DIRECTORY   # then: tar czf tests/releases/RELEASE.tgz -C DIRECTORY .
 * deno run -A tests/releases/names.ts --write              # then: git mv tests/releases/next.txt tests/releases/RELEASE.txt
 * ```
 *
 * Its nodes and clients must work with later ones. `RELEASE.js.gz` has them, so that tests can start them without a checkout:
 *
 * ```sh
 * echo 'export { Clerk, KvServer } from "CHECKOUT/mod.ts";' > RELEASE.ts
 * deno bundle --minify --no-config --output RELEASE.js RELEASE.ts && gzip -9 RELEASE.js
 * ```
 *
 * @module
 */

/** A release. Its data is in `NAME.tgz`. The names that it has added are in `NAME.txt`. */
export interface Release {
  /** Its commit. */
  readonly name: string;
  /** SHA-256 of the list of names, which never changes. */
  readonly namesHash: string;
}

/** All releases that count as published, the oldest first. */
export const releases: readonly Release[] = [
  { name: "88bbc65", namesHash: "6d41da8f6d5c16791660b8d8a6a1cf48447af2b773b9718bc407eb78f6467626" },
  { name: "d314ab5", namesHash: "73bf470959bd29004a4f998c37d528f87fdf46bd02eeb8789026548a838e0d5c" },
];
