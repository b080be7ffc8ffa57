/**
 * Keeps a program's calls to a local server away from the user's HTTP proxy. Deno sends even requests for loopback
 * there, with their access token and data.
 *
 * @module
 */
import { dirname, join } from "node:path";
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
export function proxyExemption(
  url: string,
  args: readonly string[],
  note: (text: string) => void,
): Record<string, string> {
  if (!hasHttpProxy()) return {};
  const upper = permittedVariable("NO_PROXY");
  const lower = permittedVariable("no_proxy");
  // curl and Python prefer no_proxy, and accept the wildcard only by itself.
  if (upper === "*") return { no_proxy: lower || "*", NO_PROXY: noProxyFor(url) };
  if (upper !== undefined) return { NO_PROXY: noProxyFor(url) };
  // Deno prefers NO_PROXY, so that is left to the program if possible.
  const name = lower === "*" ? "NO_PROXY" : "no_proxy";
  const isInherited = permittedVariable(name) !== undefined;
  const file = isInherited ? undefined : envFilesOf(args).find((path) => setsVariable(path, name));
  if (file === undefined) return { [name]: noProxyFor(url) };
  note(
    `balsa: ${file} sets ${name}. Unless the program loads that file and it lists ${noProxyFor(url)}, ` +
      "Deno sends the program's calls to your HTTP proxy. To be sure, set NO_PROXY for this command",
  );
  return {};
}

/** Returns a value for `NO_PROXY`: the user's own exceptions, and the host of `url`. Deno's `*` omits IP addresses. */
export function noProxyFor(url: string): string {
  const exempt = permittedVariable("NO_PROXY") || permittedVariable("no_proxy");
  const host = new URL(url).hostname.replace(/[[\]]/g, "");
  return exempt ? `${exempt},${host}` : host;
}

/** Returns the files of variables that a program or its task may load. Deno also searches the parent directories. */
function envFilesOf(args: readonly string[]): string[] {
  const files = args.flatMap((argument) => /^--env(?:-file)?=(.+)/.exec(argument)?.[1] ?? []);
  let directory = tryReading(".", () => Deno.cwd());
  while (directory !== null) {
    const entries = tryReading(directory, (path) => [...Deno.readDirSync(path)]) ?? [];
    for (const { name } of entries) if (name.includes(".env")) files.push(join(directory, name));
    const parent = dirname(directory);
    directory = parent === directory ? null : parent;
  }
  return files;
}

function setsVariable(file: string, name: string): boolean {
  // A pipe can be read only once, and that is for the program.
  const text = tryReading(file, (path) => Deno.statSync(path).isFile ? Deno.readTextFileSync(path) : "");
  return new RegExp(String.raw`^\s*(?:export\s+)?${name}\s*=`, "m").test(text ?? "");
}

/** Returns null if `path` cannot be read without asking. */
function tryReading<Result>(path: string, read: (path: string) => Result): Result | null {
  try {
    return Deno.permissions.querySync({ name: "read", path }).state === "granted" ? read(path) : null;
  } catch {
    return null;
  }
}
