/**
 * The releases that later releases must stay compatible with. For a release with a new storage format or new names, add
 * a row below and create two files:
 *
 * ```sh
 * deno run -A tests/releases/write.ts CHECKOUT DIRECTORY
 * tar czf tests/releases/RELEASE.tgz --owner=0 --group=0 --numeric-owner -C DIRECTORY .
 * deno run -A tests/releases/names.ts --write
 * git mv tests/releases/next.txt tests/releases/RELEASE.txt
 * ```
 *
 * The nodes and clients of a release must interoperate with those of later releases. For a test of a rolling upgrade
 * (`tests/e2e/rolling_upgrade.ts`), bundle them as `RELEASE.js.gz`, so that it needs no checkout of that release:
 *
 * ```sh
 * echo 'export { Clerk, KvServer, Lock } from "CHECKOUT/mod.ts";' > RELEASE.ts
 * deno bundle --minify --no-config --output RELEASE.js RELEASE.ts && gzip -9 RELEASE.js
 * ```
 *
 * @module
 */

/** A release. Its data is in `NAME.tgz`, and the names that it added are in `NAME.txt`. */
export interface Release {
  /** The release's commit hash. */
  readonly name: string;
  /** The highest cluster version that it supports. */
  readonly clusterVersion: number;
  /** The SHA-256 hash of the release's list of names. The list must never change. */
  readonly namesHash: string;
}

/** All published releases, oldest first. */
export const releases: readonly Release[] = [
  { name: "88bbc65", clusterVersion: 3, namesHash: "6d41da8f6d5c16791660b8d8a6a1cf48447af2b773b9718bc407eb78f6467626" },
  { name: "d314ab5", clusterVersion: 6, namesHash: "73bf470959bd29004a4f998c37d528f87fdf46bd02eeb8789026548a838e0d5c" },
  { name: "38b9880", clusterVersion: 7, namesHash: "8a3d3a3d0fd3d4df4b9c77799ca640848f6ca790a2c8695ffefd0e7f2bd27377" },
];

/** The releases that this code is compared with, oldest first. Their recordings are in `NAME_replay.json`. */
export const comparedReleases: readonly Pick<Release, "name" | "clusterVersion">[] = [
  { name: "13b5482", clusterVersion: 6 },
  { name: "bc2362f2", clusterVersion: 7 },
];
