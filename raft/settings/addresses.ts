/**
 * Parses addresses: `HOST:PORT`, lists of them, and lists of `ID=HOST:PORT`. Every error names the part that is wrong
 * and shows what to write instead.
 *
 * @module
 */
import { listItems } from "./syntax.ts";
import { UsageError } from "./usage_error.ts";
import { truncate } from "../common/encoding/truncate.ts";
import { splitAddress } from "../common/encoding/split_address.ts";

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
  const servers = listItems(text).map((part) => {
    const parts = splitAddress(part);
    const problem = "problem" in parts ? parts.problem : parts.port === 0 ? "port 0 cannot be dialled" : null;
    if (problem !== null) {
      throw new UsageError(
        `Cannot read ${option} "${text}": ${problem}; ` +
          "write HOST:PORT,HOST:PORT,…, such as 127.0.0.1:7001,127.0.0.1:7002",
      );
    }
    return part;
  });
  return [...new Set(servers)];
}

/** Parses `n1=HOST:PORT,n2=HOST:PORT,…`. */
export function readPeers(text: string): Record<string, string> {
  const peers: Record<string, string> = Object.create(null);
  const complain = (problem: string, example: string): never => {
    throw new UsageError(`Cannot read --peers "${text}": ${problem}; write ${example}`);
  };
  for (const part of listItems(text)) {
    const equals = part.indexOf("=");
    const id = part.slice(0, equals);
    const address = part.slice(equals + 1);
    if (part === "") complain("the list has an empty entry", "ID=HOST:PORT,ID=HOST:PORT,…");
    if (equals === -1) complain(`"${part}" has no id`, `ID=HOST:PORT, such as n1=${part}`);
    if (id === "") complain(`"${part}" has no id before the =`, `ID=HOST:PORT, such as n1=${address}`);
    if (id.length > 64) complain(`the id "${truncate(id, 16)}…" is ${id.length} characters long`, "at most 64");
    const parts = splitAddress(address);
    if ("problem" in parts) complain(parts.problem, `${id}=HOST:PORT, such as ${id}=127.0.0.1:7001`);
    else if (parts.port === 0) complain(`port 0 of ${id} cannot be dialled`, "the port that the node listens on");
    if (id in peers) complain(`${id} is named twice`, "each id once");
    peers[id] = address;
  }
  return peers;
}
