/**
 * Refuses a client that will prove its access token (`wire/token_proof.ts`) for the address of another node. A process
 * on the port of a stopped node could otherwise pass the handshake on, and keep the connection.
 *
 * Tokens without TLS are used only on loopback, so the port decides. Any port that this node does not know as a node's
 * passes, because it may be the start of a tunnel. That includes the port of a member that was removed.
 *
 * @module
 */
import { isLoopback, isUnspecified, parseAddress } from "../../common/ports/network.ts";
import { isOwnAddress, portOf } from "../../wire/dialled_address.ts";
import type { Caller, Hello } from "../../wire/hello.ts";
import type { HelloRefusal } from "../../wire/listener.ts";
import type { KnownCluster } from "./known_cluster.ts";

/** Returns why the address in a hello is refused; null if it is accepted, or if there is none. */
export function refusalOfDialled(cluster: KnownCluster, { dialled }: Hello, caller: Caller): HelloRefusal | null {
  if (dialled === undefined) return null;
  const { trust, options, address } = cluster;
  // A relay has made this check itself. Members without a key can have no tokens.
  if (caller.relayedBy !== undefined && (caller.isProven || !trust.hasKey)) return null;
  const { bound } = options.addressSources();
  if (isOwnAddress(dialled, bound, [address])) return null;
  const own = parseAddress(bound);
  const port = portOf(dialled);
  // Nodes on separate machines often have the same port, and so does a tunnel to one of them.
  if (port === own.port && !isLoopback(own.hostname) && !isUnspecified(own.hostname)) return null;
  const known = [bound, address, ...Object.values(cluster.contacts()), ...trust.partners];
  if (!known.some((other) => portOf(other) === port)) return null;
  return {
    errorCode: "wrongAddress",
    message: `a client with a token dialled ${dialled}, which has the port of a node, but reached ${address}; ` +
      "if a tunnel leads here, give it a local port that no node uses",
  };
}
