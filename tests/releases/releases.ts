/**
 * The releases that later releases must stay compatible with. Each has a folder of archives, named by its version.
 * Tests use only these files, so they need no history.
 *
 * For a new release, add its VERSION and COMMIT to `commits`, add a row to `comparedReleases`, and create its files
 * from a checkout:
 *
 * ```sh
 * mkdir tests/releases/VERSION CHECKOUT && git archive COMMIT | tar -x -C CHECKOUT
 *
 * # Stored data and names, if the release has new ones: data.tgz and names.txt
 * deno run -A tests/releases/data/write.ts CHECKOUT DIRECTORY
 * tar czf tests/releases/VERSION/data.tgz --owner=0 --group=0 --numeric-owner -C DIRECTORY .
 * deno run -A tests/releases/names.ts --write
 * git mv tests/releases/next.txt tests/releases/VERSION/names.txt
 *
 * # Results, digests and snapshots of the seeded logs: replay.json
 * deno run -A tests/releases/replay/main.ts record VERSION CHECKOUT
 *
 * # The types of the public API: api.json.gz
 * deno run -A tests/releases/api/main.ts VERSION CHECKOUT
 *
 * # Once work on the next release begins, its tests replace those in `suite_long_test.ts`: tests.tgz
 * deno run -A tests/releases/suite/pack.ts VERSION CHECKOUT
 *
 * # Its metrics in the matrix of ordinary work, which this also checks; add its version to `tests/ordinary/recorded.ts`
 * deno task test:ordinary --record --checkout CHECKOUT
 *
 * # Nodes and clients, for the tests of upgrades and mixed clusters: bundle.js.gz
 * echo 'export * from "CHECKOUT/mod.ts";' > DIRECTORY/entry.ts
 * deno bundle --no-config DIRECTORY/entry.ts | gzip -9n > tests/releases/VERSION/bundle.js.gz
 * ```
 *
 * The bundles up to 0.8.0 are minified, and so may lack a `using` (`tests/minify_long_test.ts`). A node from the bundle
 * of 0.8.0 saves only its first scheduled backup.
 *
 * If it has data and names, add a row to `releases`, with the `sha256sum` of its `names.txt`. Then pin its gates in
 * `gates_test.ts` and its operation codes in `tests/kv/operations/definitions_test.ts`, and add a test like
 * `tests/e2e/upgrades/from_0_7_0_long_test.ts`.
 *
 * Before a release with a new cluster version, add its commands to the logs in `replay/`, and its stored data to
 * `data/write.ts`. If you change the log of an existing version, record all releases again. Always record from a
 * release's checkout, never from the working tree.
 *
 * @module
 */

/** The commit whose code is archived, by the release's version. Oldest first. */
export const commits: Readonly<Record<string, string>> = {
  "0.1.0-early": "88bbc65",
  "0.1.0-late": "13b5482", // Its data and names are from d314ab5, where its storage format began.
  "0.2.0": "bc2362f2", // Its data and names are from 38b9880, likewise.
  "0.3.0": "70b3e3f3",
  "0.4.0": "642aa849",
  "0.5.0": "cb9e0a87",
  "0.6.0": "3b3e9b68",
  "0.7.0": "de61a00c",
  "0.8.0": "36b9ae3c",
  "0.9.0": "653456fa",
};

/** The files in a release's folder. Only the late 0.1.0 has the last two. */
export type Archive =
  | "data.tgz"
  | "names.txt"
  | "replay.json"
  | "api.json.gz"
  | "tests.tgz"
  | "bundle.js.gz"
  | "duplicates.tgz"
  | "replicate.js.gz";

/** Returns a file of a release, which is named by its version. */
export function archiveOf(release: string, file: Archive): URL {
  if (!Object.hasOwn(commits, release)) {
    const known = Object.keys(commits).join(", ");
    throw new Error(
      `Cannot find ${file} of ${release}: the releases are ${known}. Add it to tests/releases/releases.ts`,
    );
  }
  return new URL(`${release}/${file}`, import.meta.url);
}

/** A release. Its data is in `data.tgz`, and the names that it added are in `names.txt`. */
export interface Release {
  /** The release's version, which also names its folder. */
  readonly name: string;
  /** The highest cluster version that it supports. */
  readonly clusterVersion: number;
  /** The SHA-256 hash of the release's list of names. The list must never change. */
  readonly namesHash: string;
}

/** All published releases, oldest first. */
export const releases: readonly Release[] = [
  {
    name: "0.1.0-early",
    clusterVersion: 3,
    namesHash: "6d41da8f6d5c16791660b8d8a6a1cf48447af2b773b9718bc407eb78f6467626",
  },
  {
    name: "0.1.0-late",
    clusterVersion: 6,
    namesHash: "73bf470959bd29004a4f998c37d528f87fdf46bd02eeb8789026548a838e0d5c",
  },
  { name: "0.2.0", clusterVersion: 7, namesHash: "8a3d3a3d0fd3d4df4b9c77799ca640848f6ca790a2c8695ffefd0e7f2bd27377" },
  {
    name: "0.3.0",
    clusterVersion: 8,
    namesHash: "085286681da474e87b6d55af7848293aef9f67fa0197924838cc0e2bd18cb6f3",
  },
  {
    name: "0.4.0",
    clusterVersion: 9,
    namesHash: "55d55d52770376877de201bea755f509809803cec466aee0462dfad0159a02c1",
  },
  {
    name: "0.5.0",
    clusterVersion: 10,
    namesHash: "78d7c6894f82b9f42c93661dcd59a841978da4e647a501d92a966318f1c8f18a",
  },
  {
    name: "0.6.0",
    clusterVersion: 10,
    namesHash: "485c776ab8535e03e295cfef724f862168b58a4c32c5c3f0d78710a31645c4d5",
  },
  {
    name: "0.7.0",
    clusterVersion: 10,
    namesHash: "57a450b230c53e2a3b33172df08b6809b56ba3fa5cab38f849ff4c1e9a6459b2",
  },
  {
    name: "0.8.0",
    clusterVersion: 10,
    namesHash: "2cf3f3a6f1f7af6896241ed3ca805ffd9500f187fe0451d82fcb4c4ba82bd1b7",
  },
  {
    name: "0.9.0",
    clusterVersion: 10,
    namesHash: "865e96faac094fcde48c236af4512ebedaf1058417d5a5c7e7a7cc4a2fbec398",
  },
];

/** A release that this code is compared with. It has the files `replay.json` and `bundle.js.gz`. */
export interface ComparedRelease extends Pick<Release, "name" | "clusterVersion"> {
  /** Whether `api.json.gz` holds its types. */
  readonly hasApi: boolean;
}

/** The compared releases, oldest first. */
export const comparedReleases: readonly ComparedRelease[] = [
  { name: "0.1.0-late", clusterVersion: 6, hasApi: false },
  { name: "0.2.0", clusterVersion: 7, hasApi: true },
  { name: "0.3.0", clusterVersion: 8, hasApi: true },
  { name: "0.4.0", clusterVersion: 9, hasApi: true },
  { name: "0.5.0", clusterVersion: 10, hasApi: true },
  { name: "0.6.0", clusterVersion: 10, hasApi: true },
  { name: "0.7.0", clusterVersion: 10, hasApi: true },
  { name: "0.8.0", clusterVersion: 10, hasApi: true },
  { name: "0.9.0", clusterVersion: 10, hasApi: true },
];
