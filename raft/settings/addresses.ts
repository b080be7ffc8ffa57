/**
 * Parses addresses: `HOST:PORT`, lists of them, and lists of `ID=HOST:PORT`. Every error names the part that is wrong and
 * shows what to write instead.
 *
 * @module
 */
import { UsageError } from "./usage_error.ts";
import { truncate } from "../encoding/truncate.ts";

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

/** Parses an option that takes one address. `allowZero` permits port 0, which means any free port. */
export function readAddress(option: string, text: string, allowZero = false): string {
  const parts = splitAddress(text.trim());
  if ("problem" in parts) {
    throw new UsageError(`Cannot read ${option} "${text}": ${parts.problem}; write HOST:PORT, such as 127.0.0.1:7001`);
  }
  if (parts.port === 0 && !allowZero) {
    throw new UsageError(
      `Cannot read ${option} "${text}": port 0 cannot be dialled; write the port that the node listens on`,
    );
  }
  return text.trim();
}

/** Parses `HOST:PORT,HOST:PORT,…`. */
export function readServers(text: string, option = "--servers"): string[] {
  const servers = text.split(",").map((part) => {
    const parts = splitAddress(part.trim());
    const problem = "problem" in parts ? parts.problem : parts.port === 0 ? "port 0 cannot be dialled" : null;
    if (problem !== null) {
      throw new UsageError(
        `Cannot read ${option} "${text}": ${problem}; ` +
          "write HOST:PORT,HOST:PORT,…, such as 127.0.0.1:7001,127.0.0.1:7002",
      );
    }
    return part.trim();
  });
  return [...new Set(servers)];
}

/** Parses `n1=HOST:PORT,n2=HOST:PORT,…`. */
export function readPeers(text: string): Record<string, string> {
  const peers: Record<string, string> = Object.create(null);
  const complain = (problem: string, example: string): never => {
    throw new UsageError(`Cannot read --peers "${text}": ${problem}; write ${example}`);
  };
  for (const part of text.split(",")) {
    const equals = part.indexOf("=");
    const id = part.slice(0, equals).trim();
    const address = part.slice(equals + 1).trim();
    if (part.trim() === "") {
      complain("the list has an empty entry", "ID=HOST:PORT,ID=HOST:PORT,…");
    }
    if (equals === -1) complain(`"${part.trim()}" has no id`, `ID=HOST:PORT, such as n1=${part.trim()}`);
    if (id === "") complain(`"${part.trim()}" has no id before the =`, `ID=HOST:PORT, such as n1=${address}`);
    if (id.length > 64) complain(`the id "${truncate(id, 16)}…" is ${id.length} characters long`, "at most 64");
    const parts = splitAddress(address);
    if ("problem" in parts) complain(parts.problem, `${id}=HOST:PORT, such as ${id}=127.0.0.1:7001`);
    else if (parts.port === 0) complain(`port 0 of ${id} cannot be dialled`, "the port that the node listens on");
    if (id in peers) complain(`${id} is named twice`, "each id once");
    peers[id] = address;
  }
  return peers;
}
