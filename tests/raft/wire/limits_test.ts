/** Checks that the wire limits are consistent with each other and large enough for their payloads. */
import { assert, assertLess, assertLessOrEqual } from "@std/assert";
import { maxItems } from "../../../raft/common/encoding/cbor.ts";
import { snapshotThresholds } from "../../../raft/node/snapshots/snapshot_exchange.ts";
import { wireLimits } from "../../../raft/wire/limits.ts";

const limits = wireLimits;
const mebibyte = 2 ** 20;

Deno.test("limits: frames are large enough for their payloads", () => {
  assertLess(limits.maxHelloFrameBytes, limits.maxClientFrameBytes);
  assertLess(limits.maxClientFrameBytes, limits.maxPeerFrameBytes);
  assertLessOrEqual(limits.maxClientFrameBytes, limits.maxReplyFrameBytes);
  // A request becomes a command, and an AppendEntries frame must have room for that command plus the message's
  // overhead.
  assertLess(limits.maxClientFrameBytes + 64 * 1024, limits.maxPeerFrameBytes);
  assertLess(snapshotThresholds.chunkBytes + 64 * 1024, limits.maxPeerFrameBytes);
  // A range query with a result of 4 MiB must fit into one reply.
  assertLess(4 * mebibyte + 64 * 1024, limits.maxReplyFrameBytes);
  // A frame's length must fit into an unsigned 32-bit number.
  assertLess(limits.maxReplyFrameBytes, 2 ** 32);
  // Every CBOR item takes at least one byte, so a frame needs more than `maxItems` bytes to reach the item limit.
  assertLess(maxItems, limits.maxClientFrameBytes);
});

Deno.test("limits: queues hold more than one frame", () => {
  assertLess(limits.maxPeerFrameBytes, limits.maxQueuedPeerBytes);
  assertLess(limits.maxClientFrameBytes, limits.maxInflightBytes);
  assertLess(snapshotThresholds.chunkBytes, limits.maxQueuedReplyBytes);
});

Deno.test("limits: timeouts are consistent", () => {
  assertLess(limits.peerKeepaliveMs, limits.keepaliveMs);
  assertLess(limits.peerFrameTimeoutMs, limits.frameTimeoutMs);
  assertLess(2 * limits.keepaliveMs, limits.idleTimeoutMs);
  assertLess(limits.handshakeTimeoutMs, limits.frameTimeoutMs);
  assertLess(limits.peerConnectTimeoutMs, limits.handshakeTimeoutMs);
  assertLess(limits.minReconnectMs, limits.maxReconnectMs);
  assertLessOrEqual(limits.maxReconnectMs, limits.peerConnectTimeoutMs);
  assertLess(limits.drainPollMs, limits.stalledClientTimeoutMs);
});

Deno.test("limits: one address cannot take all connections, and every limit is positive and finite", () => {
  assertLess(limits.addressShare, 1);
  assertLessOrEqual(4 * limits.reservedConnections, limits.extraConnections);
  for (const [name, limit] of Object.entries(limits)) assert(limit > 0 && Number.isFinite(limit), name);
});
