/**
 * The handshake of a relayed connection (`relay.ts`). It has no fields of its own, but uses special values:
 *
 * ```text
 * client to voter   hello       targetNodeId  "#leader", which is no member's id
 * voter to leader   hello       targetNodeId  the leader's member id, so the connection is not relayed again
 *                               address       "relayed for HOST:PORT", the client's address
 *                               token         the client's; "." if it has sent none, and is no node
 *                               dialled       the client's. Its proof then passes through like a request
 * voter to client   helloReply  message       the leader's address; all other fields are those of the leader's reply
 * ```
 *
 * A node that has no leader to relay to accepts the connection as its own, with an empty `message`. If there is a cause
 * that an operator must fix, it refuses the connection as `wrongNode`, with a `message` that begins with "it cannot
 * relay: ". The client then connects again without a target.
 *
 * @module
 */
import type { NodeId } from "../core/types.ts";
import type { Connection } from "./connection.ts";
import { anonymousHello, type Caller, encodeHelloReply, type Hello, type HelloReply } from "./hello.ts";
import { wireLimits } from "./limits.ts";

/** The `targetNodeId` with which a client asks for the leader. */
export const leaderTarget = "#leader";

/** Stands for a missing token, because the relay's certificate or key gives all rights to a caller without one. */
const noToken = ".";

const relayMark = "relayed for ";

/** Begins the message of a refusal that says why the node does not relay. */
export const cannotRelay = "it cannot relay: ";

/** The client's address goes into the audit log, so it may contain neither spaces nor control characters. */
const plainAddress = /^[!-~]{1,128}$/;

type Remote = Pick<Connection, "isOnlyClient" | "remoteAddress"> & Partial<Pick<Connection, "hasProvenKey">>;

/** Returns the hello that a relaying node sends to the leader for a client. */
export function relayedHello(hello: Hello, client: Remote, leader: NodeId): Hello {
  const { version, clusterName, role, dialled } = hello;
  return {
    ...anonymousHello,
    version,
    clusterName,
    role,
    targetNodeId: leader,
    // In requests about members, an id would make the leader dial the sender's address.
    nodeId: role === "client" ? hello.nodeId : "",
    address: relayMark + client.remoteAddress,
    token: client.isOnlyClient === true || dialled !== undefined ? hello.token || noToken : hello.token,
    dialled,
  };
}

/** Whether a hello is marked as one that a node has passed on. Any caller can claim that. */
export function isRelayedHello({ address }: Hello): boolean {
  return address.startsWith(relayMark);
}

/** Returns who has sent a hello, directly or through a relay. */
export function callerOf(hello: Hello, { isOnlyClient, hasProvenKey, remoteAddress }: Remote): Caller {
  const { token = "" } = hello;
  const isProven = isOnlyClient === false || hasProvenKey === true;
  const isFromNode = isProven || (isOnlyClient === undefined && hello.nodeId !== "");
  const isRelayed = isRelayedHello(hello) && isOnlyClient !== true;
  if (!isRelayed) return { token, isNode: isFromNode, isProven, address: remoteAddress };
  const address = hello.address.slice(relayMark.length);
  return {
    token: token === noToken ? "" : token,
    // With any token, the certificate or the node key is only the relay's.
    isNode: isFromNode && token === "",
    isProven,
    address: plainAddress.test(address) ? address : "an unknown address",
    relayedBy: remoteAddress,
  };
}

/** Returns from where a caller connects, for logs. */
export function describeOrigin({ address, relayedBy }: Caller): string {
  return relayedBy === undefined ? address : `${address} (relayed by ${relayedBy})`;
}

/** Returns the leader's reply as the frame that a relaying node passes on to its client. */
export function encodeRelayedReply(reply: HelloReply, leaderAddress: string): Uint8Array {
  const relayed = { ...reply, message: leaderAddress };
  const frame = encodeHelloReply(relayed);
  if (frame.length <= wireLimits.maxHelloFrameBytes) return frame;
  // The members have filled the frame. The client asks for them later.
  return encodeHelloReply({ ...relayed, addresses: [], nonVoterCount: undefined });
}

/** Returns the leader's address if an accepted connection is relayed; null if it is direct. */
export function relayedTo({ message }: HelloReply): string | null {
  return message === "" ? null : message;
}

/** Returns why the node at `address` does not relay, if its refusal says so; otherwise null. */
export function relayProblemOf(address: string, reply: HelloReply | undefined): string | null {
  if (!reply?.message.startsWith(cannotRelay)) return null;
  return `${address} cannot relay: ${reply.message.slice(cannotRelay.length)}`;
}
