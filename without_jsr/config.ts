/**
 * Prints a `--config` flag for Deno that replaces the JSR packages with the stand-ins in this folder. Prints nothing if
 * JSR can be reached, or if the real packages are already in Deno's cache.
 *
 * Usage: `deno run $(deno run -qA without_jsr/config.ts) …`, as in the tasks `run:shell` and `run:tests`.
 *
 * With the argument `shell`, the script checks only the packages that the shell needs, not the packages that the tests
 * need. List only modules that are imported: no run caches another, so the check would always fail offline.
 */
const shellPackages = [
  "jsr:@cliffy/command@1.2.1",
  "jsr:@cliffy/command@1.2.1/completions",
  "jsr:@cliffy/command@1.2.1/help",
  "jsr:@std/cli@^1.0.0/unicode-width",
  "jsr:@std/encoding@^1.0.0/hex",
];
const testPackages = [
  "jsr:@std/assert@^1.0.0",
  "jsr:@std/cli@^1.0.0/parse-args",
  "jsr:@std/testing@^1.0.0/mock",
];

/** JSR counts as unreachable if it does not respond within this time. */
const timeoutMs = 1_500;

/** Returns whether a program that imports the packages can start without network access. */
async function areCached(packages: string[]): Promise<boolean> {
  const program = packages.map((name) => `import "${name}";`).join("");
  const { success } = await new Deno.Command(Deno.execPath(), {
    args: [
      "run",
      "--quiet",
      "--no-prompt",
      "--cached-only",
      "--no-config",
      "--no-lock",
      `data:text/javascript,${program}`,
    ],
    stdout: "null",
    stderr: "null",
  }).output();
  return success;
}

async function isReachable(): Promise<boolean> {
  const registry = Deno.env.get("JSR_URL") ?? "https://jsr.io";
  try {
    const signal = AbortSignal.timeout(timeoutMs);
    const response = await fetch(new URL("/@cliffy/command/meta.json", registry), { signal });
    // A proxy's block page may have status 200, so also check that the body lists versions, as the real metadata does.
    return response.ok && "versions" in await response.json();
  } catch {
    return false;
  }
}

const packages = Deno.args[0] === "shell" ? shellPackages : [...shellPackages, ...testPackages];
if (!await areCached(packages) && !await isReachable()) console.log("--config=without_jsr/deno.json");
