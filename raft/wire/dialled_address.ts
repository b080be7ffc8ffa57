/**
 * Compares the address that a dialler has reached with a node's own. The proofs of the node key and of access tokens
 * name that address, so that a process which is dialled by mistake cannot pass a handshake on.
 *
 * A name such as localhost has several IP addresses, and any local process may listen on the unused ones. So a dialler
 * names the loopback IP address, and never the name.
 *
 * @module
 */
import { splitAddress } from "../common/encoding/split_address.ts";
import { isLoopback, isUnspecified, parseAddress } from "../common/ports/network.ts";

/** Whether `dialled` is the listener that is bound to `bound`, and also reached at `aliases`. */
export function isOwnAddress(dialled: string, bound: string, aliases: readonly string[]): boolean {
  if (dialled === bound || aliases.includes(dialled)) return true;
  const { hostname, port } = parseAddress(bound);
  if (portOf(dialled) === port) {
    if (hostname === "0.0.0.0") return !dialled.startsWith("[::1]:");
    if (isUnspecified(hostname)) return true;
    if (isLoopback(hostname)) return false;
  }
  // An alias with localhost leads through a forwarder, which is taken to listen on 127.0.0.1.
  return aliases.includes(dialled.replace(/^127\.0\.0\.1:/, "localhost:"));
}

/** Returns the port of an address; null if it is malformed. */
export function portOf(address: string): number | null {
  const parts = splitAddress(address);
  return "port" in parts ? parts.port : null;
}
