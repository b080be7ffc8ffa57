/**
 * Keeps a program's calls to a local server away from the user's HTTP proxy. Deno sends even requests for loopback
 * there, with their access token and data.
 *
 * @module
 */
import { permittedVariable } from "../../raft/internal.ts";

const proxyVariables = ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"];

/** Whether the environment names an HTTP proxy. */
export function hasHttpProxy(): boolean {
  return proxyVariables.some(permittedVariable);
}

/**
 * Returns the variable that adds `url` to the user's list of exceptions. Without such a list, it only warns: the program
 * may set its own, in a `.env` file or a script, and a new value under either spelling would hide that. Deno prefers
 * `NO_PROXY`, whereas axios, curl, Node and Python prefer `no_proxy`.
 */
export function proxyExemption(url: string, note: (text: string) => void): Record<string, string> {
  if (!hasHttpProxy()) return {};
  const name = permittedVariable("NO_PROXY") === undefined ? "no_proxy" : "NO_PROXY";
  const exempt = permittedVariable(name);
  // curl and Python accept the wildcard only by itself.
  if (exempt && exempt !== "*") return { [name]: noProxyFor(url) };
  note(
    `balsa: Unless NO_PROXY lists ${hostOf(url)}, Deno sends the program's calls and access token ` +
      "to your HTTP proxy. If the program does not set that variable itself, set it for this command",
  );
  return {};
}

/** Returns a value for `NO_PROXY`: the user's own exceptions, and the host of `url`. Deno's `*` omits IP addresses. */
export function noProxyFor(url: string): string {
  const exempt = permittedVariable("NO_PROXY") || permittedVariable("no_proxy");
  return exempt ? `${exempt},${hostOf(url)}` : hostOf(url);
}

function hostOf(url: string): string {
  return new URL(url).hostname.replace(/[[\]]/g, "");
}
