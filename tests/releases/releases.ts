/**
 * The releases that later ones must stay compatible with. A release with a new storage format or new names adds a row
 * below and two files:
 *
 * ```sh
 * deno run -A tests/releases/write.ts CHECKOUT DIRECTORY   # then: tar czf tests/releases/RELEASE.tgz -C DIRECTORY .
 * deno run -A tests/releases/names.ts --write              # then: git mv tests/releases/next.txt tests/releases/RELEASE.txt
 * ```
 *
 * Its nodes and clients must interoperate with later ones. `RELEASE.js.gz` bundles them, so that tests need no
 * checkout:
 *
 * ```sh
 * echo 'export { Clerk, KvServer } from "CHECKOUT/mod.ts";' > RELEASE.ts
 * deno bundle --minify --no-config --output RELEASE.js RELEASE.ts && gzip -9 RELEASE.js
 * ```
 *
 * @module
 */

/** A release. Its data is in `NAME.tgz`, and the names that it added are in `NAME.txt`. */
export interface Release {
  /** Its commit. */
  readonly name: string;
  /** SHA-256 of the list of names, which never changes. */
  readonly namesHash: string;
}

/** All published releases, oldest first. */
export const releases: readonly Release[] = [
  { name: "88bbc65", namesHash: "6d41da8f6d5c16791660b8d8a6a1cf48447af2b773b9718bc407eb78f6467626" },
  { name: "d314ab5", namesHash: "73bf470959bd29004a4f998c37d528f87fdf46bd02eeb8789026548a838e0d5c" },
];
