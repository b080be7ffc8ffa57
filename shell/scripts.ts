/**
 * The scripts that the shell runs as child processes, and their command lines. `deno task build:bundle` puts all of the
 * scripts into a single file. In that bundle, the URL fragment selects a script, as in `balsa.js#node_process`.
 *
 * @module
 */
import { resolve } from "node:path";
import { CommandFailed } from "./common/failure.ts";

const scripts = {
  node_process: new URL("./node_process.ts", import.meta.url),
  coordinator_process: new URL("./mapreduce/coordinator_process.ts", import.meta.url),
  worker_process: new URL("./mapreduce/worker_process.ts", import.meta.url),
  task_thread: new URL("../mapreduce/worker/task_thread.ts", import.meta.url),
};

/** The name of a script. */
export type ScriptName = keyof typeof scripts;

const isBundled = !new URL(import.meta.url).pathname.endsWith("/scripts.ts");

/** The files and directories from which a MapReduce task thread loads Balsa's modules. */
export const threadSources: readonly URL[] = isBundled
  ? [new URL(import.meta.url)]
  : ["../mapreduce/", "../raft/"].map((path) => new URL(path, import.meta.url));

/** Returns the program that runs scripts. Throws in a program from `deno compile`, which can run only itself. */
export function denoPath(): string {
  if (!Deno.build.standalone) return Deno.execPath();
  throw new CommandFailed(
    "Cannot start other processes from a compiled program: this command needs Deno. Run it with `deno run -A " +
      "balsa.js` or `npx balsa`, or start each node yourself with `balsa node`",
  );
}

/** Throws if Deno would refuse one of these paths to a script that has permission only for them. */
export function checkGrantable(paths: readonly string[]): void {
  const path = paths.find((path) => /^\/dev\/shm(?:\/|$)/.test(resolve(path)));
  if (path === undefined) return;
  throw new CommandFailed(
    `Cannot give a process access to ${path}: Deno opens /dev/shm only to programs with all permissions, and this ` +
      "command starts processes with few. Use another directory, such as a tmpfs that is mounted outside /dev",
  );
}

/** Returns the URL of a script, for `deno run`. */
export function scriptAt(name: ScriptName): URL {
  return isBundled ? new URL(`#${name}`, import.meta.url) : scripts[name];
}

/**
 * Returns the `deno` arguments that run a script with `options`, such as permission flags. The process loads only
 * Balsa's own modules and modules from `importHosts`. It runs without a configuration file or a registry, so the
 * scripts must not import any package.
 */
export function runScript(
  name: ScriptName,
  options: readonly string[],
  args: readonly string[],
  importHosts: readonly string[] = [],
): string[] {
  const script = scriptAt(name);
  const hosts = new Set([...importHosts, ...(script.protocol === "file:" ? [] : [script.host])]);
  return [
    "run",
    "--quiet",
    "--no-prompt",
    "--no-config",
    "--no-lock",
    ...(hosts.size === 0 ? [] : [`--allow-import=${[...hosts].join(",")}`]),
    ...options,
    script.href,
    ...args,
  ];
}
