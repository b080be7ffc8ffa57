/**
 * The `balsa` command of the npm package. The command itself needs Deno, so this launcher runs it with the Deno on the
 * `PATH`, or else with one that it fetches into the package manager's cache.
 *
 * @module
 */
import { spawn, spawnSync } from "node:child_process";
import { constants } from "node:os";
import process from "node:process";
import { isatty } from "node:tty";
import { fileURLToPath } from "node:url";

/** The oldest version of Deno on which every command works, including those with certificates. */
const oldestDeno = "2.9";
const denoPackage = "deno@2.9.6";

/** The path of Deno's executable, or the reason why a command did not yield a usable one. */
type Found = { readonly path: string } | { readonly reason: string };

/**
 * Asks the Deno that a command starts for its executable. The command may be a wrapper, which would not pass signals
 * on.
 */
function locate(command: string, ...args: readonly string[]): Found {
  const probe = ["eval", "--no-config", "console.log(Deno.version.deno,Deno.execPath())"];
  // `npx --call` exports its option, which a nested npx would apply to itself.
  const { npm_config_call: _, ...env } = process.env;
  const { stdout, stderr, error } = spawnSync(command, [...args, ...probe], {
    env,
    encoding: "utf8",
    // The standard input belongs to the command.
    stdio: ["ignore", "pipe", "pipe"],
    // On Windows, npm's commands are batch files.
    shell: process.platform === "win32" && command !== process.execPath,
  });
  if (error !== undefined) return { reason: error.message };
  const [, version, path] = /^(\d+\.\d+\S*) (.+)$/m.exec(stdout) ?? [];
  if (version === undefined || path === undefined) return { reason: stderr.trim() };
  const isOld = version.localeCompare(oldestDeno, "en", { numeric: true }) < 0;
  return isOld ? { reason: `found only Deno ${version}` } : { path };
}

function findOrFetchDeno(): Found {
  const installed = locate("deno");
  if ("path" in installed) return installed;
  if (process.versions.bun !== undefined) return locate(process.execPath, "x", denoPackage);
  const npx = ["--yes", `--package=${denoPackage}`, "--", "deno"];
  const cached = locate("npx", "--offline", ...npx);
  if ("path" in cached) return cached;
  console.error(`balsa runs on Deno. Fetching ${denoPackage} into npm's cache; this happens only once`);
  return locate("npx", ...npx);
}

/** Runs Deno as a child that receives this process's signals, and exits as the child does. */
function runAsChild(deno: string, args: readonly string[]): void {
  const child = spawn(deno, args, { stdio: "inherit" });
  process.on("SIGTERM", () => child.kill("SIGTERM"));
  process.on("SIGHUP", () => child.kill("SIGHUP"));
  // A terminal sends Ctrl-C to the child as well.
  process.on("SIGINT", () => isatty(0) || child.kill("SIGINT"));
  child.on("exit", (code, signal) => process.exit(signal === null ? code : 128 + constants.signals[signal]));
}

const deno = findOrFetchDeno();
if ("reason" in deno) {
  console.error(
    `Cannot run balsa: Deno ${oldestDeno} or later is not on the PATH, and fetching ${denoPackage} failed:`,
  );
  console.error(`${deno.reason}\nInstall Deno, for example with: npm install --save-dev ${denoPackage}`);
  process.exit(1);
}

const command = fileURLToPath(new URL("command.js", import.meta.url));
// The configuration and the lock file of the user's project do not apply to the command.
const args = ["run", "--quiet", "--no-config", "--no-lock", "-A", command, ...process.argv.slice(2)];
// Where the runtime can, Deno replaces this process, so that even SIGKILL reaches it.
if (process.platform !== "win32") process.execve?.(deno.path, [deno.path, ...args], process.env);
runAsChild(deno.path, args);
