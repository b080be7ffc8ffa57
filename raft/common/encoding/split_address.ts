/**
 * The syntax of `HOST:PORT`, and what is wrong with a string that does not follow it.
 *
 * @module
 */

/** The two parts of `HOST:PORT`. */
interface HostAndPort {
  /** A host name or an IP address. An IPv6 address has no brackets. */
  readonly host: string;
  /** The port number, from 0 to 65,535. */
  readonly port: number;
}

/**
 * Splits `HOST:PORT`, or `[::1]:7001` for IPv6. For invalid input, returns the problem as a clause for an error
 * message.
 */
export function splitAddress(text: string): HostAndPort | { readonly problem: string } {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]\s/]+)):(\d+)$/.exec(text);
  const host = match?.[1] ?? match?.[2];
  if (host === undefined) return { problem: addressProblem(text) };
  const port = Number(match?.[3]);
  if (port > 65_535) return { problem: `port ${port} does not exist (1 to 65535)` };
  return { host, port };
}

function addressProblem(text: string): string {
  if (text === "") return "an address is missing";
  if (/^[a-z]+:\/\//i.test(text)) return `"${text}" is a URL`;
  if (text.includes(",")) return `"${text}" is a list, not one address`;
  if (/\s/.test(text)) return `"${text}" contains a space`;
  if (text.includes("%") && /:.*:/.test(text)) {
    return `"${text}" has an IPv6 zone, which means something only on one machine (use an address that is not link-local)`;
  }
  const [, inBrackets, rest = ""] = /^\[([^\]]*)\](.*)$/.exec(text) ?? [];
  if (inBrackets !== undefined) {
    if (!/^[0-9a-f:.]+$/i.test(inBrackets)) return `"${inBrackets}" is not an IPv6 address`;
    if (rest === "" || rest === ":") return `"${text}" has no port`;
    return rest.startsWith(":") ? `"${rest.slice(1)}" is not a port` : `"${text}" has no colon before its port`;
  }
  if (text.startsWith("[")) return `"${text}" has no closing bracket`;
  if (/^[0-9a-f.]*:[0-9a-f.]*:[0-9a-f:.]*$/i.test(text)) {
    return `"${text}" has several colons (an IPv6 address goes between brackets, before the port: [::1]:7001)`;
  }
  const colon = text.lastIndexOf(":");
  if (colon === -1) return `"${text}" has no port`;
  if (colon === 0) return `"${text}" has no host`;
  const port = text.slice(colon + 1);
  if (!/^\d+$/.test(port)) return port === "" ? `"${text}" has no port` : `"${port}" is not a port`;
  return `"${text.slice(0, colon)}" is not a host`;
}
