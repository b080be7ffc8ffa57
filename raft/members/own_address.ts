/**
 * The address at which other machines reach a node. It may differ from the listening address, because the listening
 * address can be a wildcard, be behind NAT, or be an IP address that the node's certificate does not name.
 *
 * @module
 */
import { formatAddress, isLoopback, isUnspecified, parseAddress } from "../ports/network.ts";

/** What a node's options and its open port say about its address. All addresses are `HOST:PORT`. */
export interface AddressSources {
  /** The option `advertise`. Port 0 stands for the bound port. */
  readonly advertise?: string | undefined;
  /** The node's own entry in `peers`. */
  readonly peer?: string | undefined;
  /** The option `listen`. */
  readonly listen: string;
  /** The address that the operating system reports for the open port. */
  readonly bound: string;
}

/**
 * Returns the address that a node advertises, or "" if it knows none. `logged` is the node's address in its cluster's
 * log, or "". The first of these applies:
 *
 * 1. `advertise`.
 * 2. The node's own entry in `peers`, if it has a fixed port.
 * 3. `listen`, unless it is a wildcard. A host name is not replaced by its IP address, because certificates are issued
 *    for host names. The exception is when `logged` already equals the bound IP address and port.
 * 4. The host in the node's own entry in `peers`, with the bound port.
 * 5. `logged`.
 */
export function advertisedAddress({ advertise, peer, listen, bound }: AddressSources, logged = ""): string {
  const { hostname, port } = parseAddress(bound);
  const withPort = (address: string): string =>
    parseAddress(address).port === 0 ? formatAddress({ ...parseAddress(address), port }) : address;
  if (advertise !== undefined) return withPort(advertise);
  if (peer !== undefined && parseAddress(peer).port !== 0) return peer;
  if (!isUnspecified(hostname)) return isName(listen) && logged !== bound ? withPort(listen) : bound;
  return peer === undefined || isUnspecified(parseAddress(peer).hostname) ? logged : withPort(peer);
}

/**
 * Returns whether `logged`, the node's address in the log, is certainly outdated. It is for a cluster with one member,
 * where no other node can test the address. If the node's options name only an IP address to listen on, and `logged` is
 * a host name with the same port, the result is false: that name may still lead to the node.
 */
export function hasLeft(logged: string, sources: AddressSources): boolean {
  const { advertise, peer, listen, bound } = sources;
  if (advertisedAddress(sources, logged) === logged) return false;
  if (logged === "" || advertise !== undefined || peer !== undefined || isName(listen)) return true;
  return !isName(logged) || parseAddress(logged).port !== parseAddress(bound).port;
}

/** Whether the host of an address is a name that other machines may be able to use: not an IP address or localhost. */
function isName(address: string): boolean {
  const { hostname } = parseAddress(address);
  return !/^[\d.]+$|:/.test(hostname) && !isLoopback(hostname);
}
