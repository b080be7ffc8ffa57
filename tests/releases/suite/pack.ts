/**
 * `deno run -A tests/releases/suite/pack.ts VERSION CHECKOUT` archives the tests of a release that import only
 * published names, as `VERSION/tests.tgz`.
 *
 * Their harnesses import internals too, such as `sleep` or the parts of a scripted server. Internals may change, so the
 * archive brings its own. It contains:
 *
 * - `tests/`: the tests and harnesses, unedited.
 * - `released/`: the release's internal modules that they need.
 * - `bridges/`: a replacement for each internal module that they import. It exports the published names from the entry
 *   points of the code under test, and the others from `released/`.
 *
 * @module
 */
import { cpSync, existsSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { create } from "npm:tar@8.2.2";
import { importsOf, resolveImport } from "../../tidy/source.ts";
import { archiveOf } from "../releases.ts";

/** Tests of the product. The others test the repository, the test tools, or internals through a harness. */
const productTests =
  /^tests\/(?:kv|mapreduce|raft\/(?:server|members|rsm\/(?:machine|replicate|service)|testing))\/|^tests\/e2e\/(?:guides\/one_to|smoke)|^tests\/arguments_/;
/** The long tests for which there is time. */
const longTests = /\/(?:smoke|watch|watch_cluster|watch_failover|lease|connect|closed_leader)_long_test/;
/** A test may also import these names, because it does not test them. */
const harmlessInternals = ["sleep", "maxOutstanding"];
/** Files that tests open by a computed path. */
const fixtures = ["tests/kv/golden"];

const [release, checkout] = Deno.args as [string, string];
if (checkout === undefined) throw new Error("Usage: pack.ts VERSION CHECKOUT");
const read = (path: string) => Deno.readTextFileSync(join(checkout, path));
const load = (path: string): Promise<Record<string, unknown>> => import(pathToFileURL(join(checkout, path)).href);
const isTest = (path: string) => path.startsWith("tests/");
const isLibrary = (path: string) => /^(?:mod\.ts|raft\/|kv\/|mapreduce\/)/.test(path);

const entries = Object.values<string>(JSON.parse(read("deno.json")).exports).map((path) => path.slice(2));
const published = new Map<string, { entry: string; value: unknown }>();
for (const entry of entries.filter(isLibrary)) {
  for (const [name, value] of Object.entries(await load(entry))) published.set(name, { entry, value });
}

function importsOnlyPublished(test: string): boolean {
  return [...read(test).matchAll(/^import (?!type)([^;]*?)from "(\.[^"]+)";/gm)]
    .filter(([, , specifier]) => !isTest(resolveImport(test, specifier!)!))
    .flatMap(([, names]) => names!.replace(/\btype \w+|\bas \w+/g, "").match(/\w+/g) ?? [])
    .every((name) => published.has(name) || harmlessInternals.includes(name));
}

function dependenciesOf(path: string): string[] {
  if (!path.endsWith(".ts")) return [];
  const urls = [...read(path).matchAll(/new URL\("([^"]+\.\w+)", import\.meta/g)].map(([, url]) => `./${url}`);
  return [...importsOf(read(path)).imported, ...urls].flatMap((specifier) => resolveImport(path, specifier) ?? [])
    .filter((found) => existsSync(join(checkout, found)));
}

function closureOf(paths: readonly string[], follows: (path: string) => boolean): string[] {
  const found = new Set(paths);
  for (const path of found) if (follows(path)) { for (const next of dependenciesOf(path)) found.add(next); }
  return [...found];
}

async function bridgeOf(path: string): Promise<string> {
  const root = "../".repeat(path.split("/").length);
  const lines = [`export * from "${root}released/${path}";\n`];
  for (const [name, value] of Object.entries(isLibrary(path) ? await load(path) : {})) {
    const found = published.get(name);
    if (found !== undefined && found.value === value) lines.push(`export { ${name} } from "${root}${found.entry}";\n`);
  }
  return lines.join("");
}

const tests = readdirSync(join(checkout, "tests"), { recursive: true }).map((path) => `tests/${path}`)
  .filter((path) => path.endsWith("_test.ts") && productTests.test(path))
  .filter((path) => (!path.endsWith("_long_test.ts") || longTests.test(path)) && importsOnlyPublished(path));
const needed = closureOf(tests, isTest);
const internals = needed.filter((path) => !isTest(path) && path.endsWith(".ts") && !entries.includes(path));

const cwd = Deno.makeTempDirSync();
for (const path of [...needed.filter(isTest), ...fixtures]) {
  cpSync(join(checkout, path), join(cwd, path), { recursive: true });
}
for (const path of closureOf(internals, () => true)) cpSync(join(checkout, path), join(cwd, "released", path));
for (const path of internals) {
  Deno.mkdirSync(dirname(join(cwd, "bridges", path)), { recursive: true });
  Deno.writeTextFileSync(join(cwd, "bridges", path), await bridgeOf(path));
}
const file = fileURLToPath(archiveOf(release, "tests.tgz"));
await create({ file, cwd, gzip: { level: 9 }, portable: true, noMtime: true }, ["tests", "released", "bridges"]);
Deno.removeSync(cwd, { recursive: true });
console.log(`Archived ${tests.length} test files`);
