/**
 * Keeps a program's calls to a local server away from the user's HTTP proxy. Deno sends even requests for loopback
 * there, with their access token and data.
 *
 * @module
 */
import { parseEnv } from "node:util";
import { permittedVariable } from "../../raft/internal.ts";

const proxyVariables = ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"];

/** Whether the environment names an HTTP proxy. */
export function hasHttpProxy(): boolean {
  return proxyVariables.some(permittedVariable);
}

/**
 * Returns the variables that exempt `url` for a program with the arguments `args`. They are as few as possible, because
 * an inherited variable hides the one in the program's `.env` file.
 */
export function proxyExemption(url: string, args: readonly string[]): Record<string, string> {
  if (!hasHttpProxy()) return {};
  const upper = permittedVariable("NO_PROXY");
  const lower = permittedVariable("no_proxy");
  // curl and Python prefer no_proxy, and accept the wildcard only by itself.
  if (upper === "*") return { no_proxy: lower || "*", NO_PROXY: noProxyFor(url) };
  if (upper !== undefined || lower === "*") return { NO_PROXY: noProxyFor(url) };
  // Deno prefers NO_PROXY, so the program can still set that.
  return { no_proxy: noProxyFor(url, lower ?? noProxyInEnvFiles(args)) };
}

/** Returns a value for `NO_PROXY`: the user's own exceptions, and the host of `url`. Deno's `*` omits IP addresses. */
export function noProxyFor(
  url: string,
  exempt: string | undefined = permittedVariable("NO_PROXY") || permittedVariable("no_proxy"),
): string {
  const host = new URL(url).hostname.replace(/[[\]]/g, "");
  return exempt ? `${exempt},${host}` : host;
}

/** Returns `no_proxy` from the files that `args` name, or else from `.env`, which a task or the program may load. */
function noProxyInEnvFiles(args: readonly string[]): string | undefined {
  const named = args.flatMap((argument) => /^--env(?:-file)?=(.+)/.exec(argument)?.[1] ?? []);
  const paths = named.length > 0 ? named : [".env"];
  return paths.map(noProxyIn).findLast((value) => value !== undefined);
}

function noProxyIn(path: string): string | undefined {
  try {
    if (Deno.permissions.querySync({ name: "read", path }).state !== "granted") return undefined;
    // A pipe can be read only once, and that is for the program.
    return Deno.statSync(path).isFile ? parseEnv(Deno.readTextFileSync(path)).no_proxy : undefined;
  } catch {
    return undefined; // The program reports a file that it cannot read.
  }
}
