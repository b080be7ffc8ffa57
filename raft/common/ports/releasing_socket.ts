/**
 * Sockets that tell their writer when its bytes may be reused.
 *
 * The port promises a socket that written bytes never change, and a program's socket or wrapper may keep them for good.
 * So this is no part of {@link Socket}: only Balsa's own `write` functions get the second argument. They are recognized
 * by their identity, which a wrapper, a proxy or a spy does not share.
 *
 * @module
 */
import type { Socket } from "./network.ts";

/** See the module's comment. */
export interface ReleasingSocket extends Socket {
  /** Calls `release` at most once, when nothing will read the bytes again. After a close, it may never do so. */
  write(bytes: Uint8Array, release?: () => void): void;
}

const releasingWrites = new WeakSet<Socket["write"]>();

/** Called by the constructor of each of Balsa's own sockets. */
export function markReleasing(socket: ReleasingSocket): void {
  releasingWrites.add(socket.write);
}

/** Returns the socket if its `write` is one of Balsa's own, and otherwise null. */
export function asReleasing(socket: Socket): ReleasingSocket | null {
  return releasingWrites.has(socket.write) ? socket : null;
}
