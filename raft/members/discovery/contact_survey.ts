/**
 * Asks a node's contacts about themselves, and distinguishes a closed port from silence. A closed port shows that no
 * node runs there. Silence may be a long route or a short outage, so no permanent decision rests on one timeout.
 *
 * @module
 */
import { sleep } from "../../common/ports/clock.ts";
import { longestDialMs } from "../../wire/dial.ts";
import { maxRoundTripMs, roundTripTimeoutMs } from "../../wire/limits.ts";
import type { KnownCluster } from "../shared/known_cluster.ts";
import { type About, NodeClient } from "../shared/protocol.ts";
import { anyOf } from "../../common/async/signals.ts";

/** How long a node must stay silent to count as down, in milliseconds: a handshake and a request on the longest route. */
export const silenceMs: number = longestDialMs(roundTripTimeoutMs) + maxRoundTripMs;

/** Pause between two dials of a silent node, in milliseconds. */
export const redialMs = 600;

/** A contact that has answered. */
export interface Contact {
  readonly name: string;
  readonly address: string;
  readonly node: NodeClient;
  readonly about: About;
}

/** A contact that has not answered. */
export interface MissingContact {
  readonly name: string;
  readonly address: string;
  readonly reason: string;
  readonly isPortClosed: boolean;
}

/** One round of requests. It owns the connections to the contacts that answered. */
export class ContactSurvey implements Disposable {
  readonly found: Contact[] = [];
  readonly missing: MissingContact[] = [];
  /** When the round began, in monotonic milliseconds. */
  readonly startedMs: number;
  readonly #cluster: KnownCluster;
  readonly #nodes = new DisposableStack();

  constructor(cluster: KnownCluster) {
    this.#cluster = cluster;
    this.startedMs = cluster.options.clock.monotonicMs();
  }

  /** The contacts that have neither answered nor refused the connection. */
  get silent(): MissingContact[] {
    return this.missing.filter(({ isPortClosed }) => !isPortClosed);
  }

  /** Asks one contact, and records the outcome. `timeoutFactor` multiplies the usual timeout. */
  async ask(name: string, address: string, timeoutFactor: number): Promise<Contact | null> {
    const node = await this.#cluster.dial(address, timeoutFactor);
    if (!(node instanceof NodeClient)) {
      const isPortClosed = node.kind === "unreachable" && node.isPortClosed;
      this.missing.push({ name, address, reason: node.reason, isPortClosed });
      return null;
    }
    this.#nodes.use(node);
    // A list of nodes to join may contain this node's own address.
    if (node.hello.nodeId === this.#cluster.id) return null;
    const about = await node.about().catch(() => null);
    if (about === null) {
      this.missing.push({ name, address, reason: "it does not answer", isPortClosed: false });
      return null;
    }
    const contact = { name, address, node, about };
    this.found.push(contact);
    return contact;
  }

  [Symbol.dispose](): void {
    this.#nodes[Symbol.dispose]();
  }
}

/** Returns the contacts' names, each with the reason why it is missing. */
export function describeMissing(missing: readonly MissingContact[]): string[] {
  return missing.map(({ name, reason }) => `${name} (${reason})`).sort();
}

/** Returns the timeout factor with which a dial may take {@link silenceMs}. */
export function longTimeoutFactor({ options }: KnownCluster): number {
  return Math.ceil(silenceMs / options.askTimeoutMs);
}

/** Returns whether none of the contacts answers for {@link silenceMs}. Returns false once `stop` is aborted. */
export async function staySilent(
  cluster: KnownCluster,
  contacts: readonly MissingContact[],
  stop: AbortSignal,
): Promise<boolean> {
  const ended = new AbortController();
  const signal = anyOf(ended.signal, stop);
  const probe = async (address: string): Promise<void> => {
    using node = await cluster.connect(address, longTimeoutFactor(cluster), signal);
    if (node === null) return;
    signal.throwIfAborted();
    signal.addEventListener("abort", () => node[Symbol.dispose]());
    await node.about();
    ended.abort();
  };
  // The dials overlap: an early one has time for a long route, and a late one notices that an outage has ended.
  // Counting the pauses keeps a suspension of this process from passing for the others' silence.
  for (let waitedMs = 0; waitedMs < silenceMs && !signal.aborted; waitedMs += redialMs) {
    for (const { address } of contacts) probe(address).catch(() => {});
    await sleep(cluster.options.clock, redialMs, signal).catch(() => {});
  }
  const isSilent = !signal.aborted;
  ended.abort();
  return isSilent;
}
