/**
 * The connection limits of a port.
 *
 * A connection declares its role in its first frame, the hello: "peer" for Raft messages, "member" for requests about
 * members and their logs, or "client". Each role has its own connection slots, so that clients cannot crowd out members
 * and operators. When all slots of a role are in use, a new connection replaces the connection that has been idle the
 * longest. As a result, leaked connections do not lock out other clients.
 *
 * A relayed connection (`relay.ts`) also takes a client slot for its connection to the leader.
 *
 * @module
 */
import { isLoopback } from "../common/ports/network.ts";
import type { Connection } from "./connection.ts";
import type { ConnectionRole } from "./hello.ts";
import type { WireLimits } from "./limits.ts";

/** The role of a connection, or "new" until its hello has arrived. */
type SlotRole = ConnectionRole | "new";

/** The slot of one connection. */
export interface Slot {
  /** The connection. */
  readonly connection: Connection;
  /** The remote host, or that of the client if the connection is relayed to this node. */
  host: string;
  /**
   * A logical timestamp of the last frame that this connection received. It comes from a frame counter that all
   * connections of the port share. The connection with the lowest value has been idle the longest.
   */
  usedAt: number;
  /** Whether a request is being processed. Such a connection is not idle. */
  isBusy: () => boolean;
}

/** A limit that a new connection has reached. */
export interface ReachedLimit {
  readonly role: SlotRole;
  /** The number of connections that the limit allows. */
  readonly count: number;
  /** The remote host, if the limit is the maximum number of connections per host. */
  readonly host?: string;
}

/** The slots of one role. */
class RoleSlots {
  readonly all = new Set<Slot>();
  /** The slots of each remote host. A host without slots has no entry. */
  readonly byHost = new Map<string, Set<Slot>>();

  add(slot: Slot): void {
    this.all.add(slot);
    this.byHost.set(slot.host, (this.byHost.get(slot.host) ?? new Set<Slot>()).add(slot));
  }

  delete(slot: Slot): void {
    this.all.delete(slot);
    const fromHost = this.byHost.get(slot.host);
    if (fromHost?.delete(slot) && fromHost.size === 0) this.byHost.delete(slot.host);
  }
}

/** The connections that a node has accepted. */
export class ConnectionSlots {
  readonly #limits: WireLimits;
  readonly #onLimit: (limit: ReachedLimit, isDisplaced: boolean) => void;
  readonly #slots: Readonly<Record<SlotRole, RoleSlots>> = {
    new: new RoleSlots(),
    peer: new RoleSlots(),
    member: new RoleSlots(),
    client: new RoleSlots(),
  };
  readonly #relayed = new Set<Slot>();
  #frames = 0;

  /**
   * Calls `onLimit` when a new connection reaches a limit. `isDisplaced` is true if an idle connection was closed to
   * free a slot for the new one.
   */
  constructor(limits: WireLimits, onLimit: (limit: ReachedLimit, isDisplaced: boolean) => void) {
    this.#limits = limits;
    this.#onLimit = onLimit;
  }

  /** Returns the number of open connections of a role. */
  count(role: SlotRole): number {
    return this.#slots[role].all.size;
  }

  /** The number of relayed connections. */
  get relayedCount(): number {
    return this.#relayed.size;
  }

  /** Iterates over all connections. */
  *connections(): Generator<Connection> {
    for (const slots of Object.values(this.#slots)) for (const { connection } of slots.all) yield connection;
  }

  /** Adds a connection whose hello has not arrived yet. */
  take(connection: Connection, host: string): Slot {
    const slot = { connection, host, usedAt: ++this.#frames, isBusy: () => false };
    this.#enter(slot, "new");
    return slot;
  }

  /**
   * Moves a connection to the slots for the role that its hello declares. Returns null on success, or the limit that
   * was reached if no slot is available. `host` is that of the hello's caller.
   */
  move(slot: Slot, role: ConnectionRole, host: string = slot.host): ReachedLimit | null {
    this.#slots.new.delete(slot);
    slot.host = host;
    return this.#enter(slot, role);
  }

  /** Takes the second slot of a relayed connection. Returns false if none is available. */
  addRelay(slot: Slot): boolean {
    const { maxConnections } = this.#limits;
    if (this.#usedClientSlots >= maxConnections) {
      const isDisplaced = this.#displace([...this.#slots.client.all].filter((other) => other !== slot));
      this.#onLimit({ role: "client", count: maxConnections }, isDisplaced);
      if (!isDisplaced) return false;
    }
    this.#relayed.add(slot);
    return true;
  }

  /** Frees the slot that {@link addRelay} has taken. */
  removeRelay(slot: Slot): void {
    this.#relayed.delete(slot);
  }

  /** Records that a frame has arrived. */
  used(slot: Slot): void {
    slot.usedAt = ++this.#frames;
  }

  /** Removes a connection that has closed. */
  free(slot: Slot): void {
    for (const slots of Object.values(this.#slots)) slots.delete(slot);
    this.removeRelay(slot);
  }

  get #usedClientSlots(): number {
    return this.count("client") + this.#relayed.size;
  }

  #enter(slot: Slot, role: SlotRole): ReachedLimit | null {
    const slots = this.#slots[role];
    const limit = this.#reachedBy(slot, role);
    if (limit !== null) {
      const isDisplaced = this.#displace(limit.host === undefined ? slots.all : slots.byHost.get(limit.host) ?? []);
      this.#onLimit(limit, isDisplaced);
      if (!isDisplaced) return limit;
    }
    slots.add(slot);
    return null;
  }

  /** Returns the limit that one more connection would exceed, or null. */
  #reachedBy({ host }: Slot, role: SlotRole): ReachedLimit | null {
    const { all, byHost } = this.#slots[role];
    const { maxConnections, addressShare, reservedConnections, extraConnections } = this.#limits;
    if (role === "peer" || role === "member") {
      return all.size >= reservedConnections ? { role, count: reservedConnections } : null;
    }
    const perAddress = Math.ceil(addressShare * maxConnections);
    if (!isLoopback(host) && (byHost.get(host)?.size ?? 0) >= perAddress) return { role, count: perAddress, host };
    if (role === "client") return this.#usedClientSlots >= maxConnections ? { role, count: maxConnections } : null;
    // The limit for connections that are still in the handshake is the number of free client slots plus a quarter of
    // `extraConnections`, but at most `maxConnections`.
    const available = maxConnections - this.#usedClientSlots + Math.ceil(extraConnections / 4);
    const count = Math.min(maxConnections, available);
    return all.size >= count ? { role, count } : null;
  }

  /** Closes the connection that has been idle the longest. Returns false if none is idle. */
  #displace(candidates: Iterable<Slot>): boolean {
    let idlest: Slot | null = null;
    for (const candidate of candidates) {
      if (candidate.usedAt < (idlest?.usedAt ?? Infinity) && !candidate.isBusy()) idlest = candidate;
    }
    if (idlest === null) return false;
    this.free(idlest);
    idlest.connection.close("it was idle, and a new connection needed its slot");
    return true;
  }
}
