/**
 * What a plain `deno test -A` runs: the quick tests, on one core. Tests need no type annotations, so they are imported
 * by computed names, which Deno does not type check.
 *
 * @module
 */
import { fileURLToPath, pathToFileURL } from "node:url";
import { ignoreUserSettings } from "./support/run_environment.ts";
import { exitGuard, testFilesIn } from "./support/test_files.ts";

ignoreUserSettings();
Deno.env.set("SKIP_SLOW_TESTS", "1");
Deno.env.set("QUICK_TESTS", "1");
await import("./support/time_limit.ts");
await import(exitGuard);

const folder = fileURLToPath(new URL(".", import.meta.url));
for (const file of testFilesIn(folder).sort()) await import(pathToFileURL(file).href);
