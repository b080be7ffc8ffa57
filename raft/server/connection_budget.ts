/**
 * Divides the file descriptors of the process among a node's disk, peers, monitoring port and clients. If a node cannot
 * open a file, it has to shut down. So connections must never take the last descriptors.
 *
 * @module
 */
import { type WireLimits, wireLimits } from "../wire/limits.ts";
import type { WireListenerOptions } from "../wire/listener.ts";
import type { Monitor } from "./monitor.ts";
import type { NodeOptions } from "./options.ts";
import type { Platform } from "./platform.ts";

/** How many connections of each kind a node accepts. */
export interface ConnectionBudget {
  /** The limits of the port for peers and clients. */
  readonly limits: Pick<WireLimits, "maxConnections" | "reservedConnections" | "extraConnections">;
  /** Whether `limits.maxConnections` is lower than the configured limit, for lack of descriptors. */
  readonly isLimitLowered: boolean;
  /** Maximum number of connections to the monitoring port. */
  readonly httpConnections: number;
}

/** Descriptors set aside for one purpose: the fraction `share` of the free descriptors, clamped to `min` and `max`. */
interface Reserve {
  readonly share: number;
  readonly min: number;
  readonly max: number;
}

/** For files, outgoing connections, and the program in which the node runs. */
const ownReserve: Reserve = { share: 1 / 8, min: 32, max: 256 };
const httpReserve: Reserve = { share: 1 / 16, min: 8, max: 512 };
/**
 * For incoming connections that do not count as clients: connections from members, and any that are opening or closing.
 */
const extraReserve: Reserve = { share: 1 / 8, min: 32, max: 512 };

/** The descriptors that a node needs in addition to those for its clients. */
const fullReserve = ownReserve.max + httpReserve.max + extraReserve.max;

/**
 * Additional descriptors for connections in the TLS handshake. These descriptors are optional: if the process lacks
 * them, the node does not lower its client limit to make up for them.
 */
const tlsReserve = 1_536;

/** Divides `free` descriptors into a budget. `wanted` is the configured maximum number of client connections. */
export function budgetOf(free: number, wanted: number): ConnectionBudget {
  const sizeOf = ({ share, min, max }: Reserve): number => Math.max(min, Math.min(max, Math.floor(share * free)));
  const httpConnections = sizeOf(httpReserve);
  const sockets = free - sizeOf(ownReserve) - httpConnections;
  const maxConnections = Math.max(1, Math.min(wanted, sockets - sizeOf(extraReserve)));
  const extraConnections = Math.max(extraReserve.min, sockets - maxConnections);
  const reservedConnections = Math.min(wireLimits.reservedConnections, Math.floor(extraConnections / 4));
  const limits = { maxConnections, reservedConnections, extraConnections };
  return { limits, isLimitLowered: maxConnections < wanted, httpConnections };
}

/** While the number of free descriptors is unknown, they are counted again after this many more sockets. */
const recountSockets = 128;

/**
 * Returns a node's budget, and a function for `WireListenerOptions.recount`. The node's data directory must already be
 * open. Also reports the client limit as an event, and sets the connection limit of the monitoring port.
 */
export function planConnections(
  options: NodeOptions,
  platform: Platform,
  monitor: Monitor,
): ConnectionBudget & Pick<WireListenerOptions, "recount"> {
  const { dataDir, tls, maxConnections: wanted = wireLimits.maxConnections } = options;
  if (platform.freeDescriptors === undefined) return budgetOf(Infinity, wanted);
  const count = (): number =>
    platform.freeDescriptors?.(dataDir, wanted + fullReserve + (tls === undefined ? 0 : tlsReserve)) ?? Infinity;
  const free = count();
  let countAtSockets = free === Infinity ? recountSockets : Infinity;
  const recount = (openSockets: number): ConnectionBudget["limits"] | null => {
    if (openSockets < countAtSockets) return null;
    const left = count();
    countAtSockets = left === Infinity ? openSockets + recountSockets : Infinity;
    return left === Infinity ? null : adopt(left + openSockets, wanted, monitor).limits;
  };
  return { ...adopt(free, wanted, monitor), recount };
}

/** Divides `free` descriptors, reports the result, and sets the connection limit of the monitoring port. */
function adopt(free: number, wanted: number, monitor: Monitor): ConnectionBudget {
  const { emit } = monitor;
  const budget = budgetOf(free, wanted);
  monitor.limitConnections(budget.httpConnections);
  const accepts = `accepts up to ${budget.limits.maxConnections} client connections`;
  if (!budget.isLimitLowered) emit?.("connectionLimit", accepts);
  else {
    // Add 64 for the descriptors that the runtime has already opened.
    const needed = wanted + fullReserve + 64;
    emit?.(
      "fewDescriptors",
      `${accepts} instead of ${wanted}, because the process can open only ${free} more files; ` +
        `raise its limit to ${needed} (ulimit -n, or LimitNOFILE in systemd), or lower --max-connections`,
    );
  }
  return budget;
}
