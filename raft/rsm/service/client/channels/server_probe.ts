/**
 * Probes servers, to decide when stale reads and long polls leave one, and when they return to a nearby one
 * (`KnownMembers.nearby`).
 *
 * A server is up to date if it answers a linearizable read. A client only moves to a server that has just done so. In a
 * region that is cut off, no server does, and stale reads stay where they are. Answers drive all checks, so an idle
 * client makes none.
 *
 * @module
 */
import type { CborValue } from "../../../../common/encoding/cbor_value.ts";
import type { Timer } from "../../../../common/ports/clock.ts";
import { type Reply, replyReader } from "../../../../wire/reply.ts";
import type { BodyReader, BodyWriter } from "../../../../wire/rpc.ts";
import { readRequest } from "../../protocol.ts";
import type { Connector } from "../servers/connector.ts";
import type { LinkState } from "./link_state.ts";
import type { ClientSettings, ServerConnection } from "../contracts/options.ts";
import type { KnownMembers, ServerList } from "../servers/server_choice.ts";

/** A server answers this request once it is in contact with a leader. */
export const emptyRead: BodyWriter = readRequest("linearizable", 0, new Uint8Array());

/** Reads a reply of which only the kind matters. */
export const readAnyReply: BodyReader<Reply<unknown>> = replyReader((reader) => reader.skip());

/** How often a server that answers stale reads is asked to show that it is up to date, in milliseconds. */
const checkMs = 2_000;
/** A server that has failed to do so for this many milliseconds is stuck. An election takes less. */
const stuckMs = 3_000;
/** The same after an idle poll, which may itself have hidden the fault for five seconds. */
const stuckAfterPollMs = 1_500;
/** How often a client that uses a distant server tries a nearby one, in milliseconds. */
const returnMs = 5_000;

/** What this module needs of a `GroupLink`. */
interface Group {
  readonly members: KnownMembers;
  readonly wrap: (request: BodyWriter) => CborValue | BodyWriter;
}

/** The link that last answered a stale read. */
interface Watched {
  readonly link: LinkState;
  checkedMs: number;
  /** Whether no check has succeeded since `checkedMs`. */
  isSuspect: boolean;
  /** Runs from the first check that has not succeeded. */
  stuckTimer: Timer | null;
}

/** Receives a new connection, and must close it in the end. */
type OnOpened = (address: string, client: ServerConnection) => void;

/** Probes servers for one channel, one at a time. Times are in monotonic milliseconds. */
export class ServerProbe {
  readonly #group: Group;
  readonly #settings: ClientSettings;
  readonly #servers: ServerList;
  readonly #connector: Connector;
  #running: { readonly abort: AbortController; readonly ended: Promise<void> } | null = null;
  #returnAtMs = -Infinity;
  /** How often a nearby server was tried. It selects the address, and the IP address of a host name. */
  #returns = 0;
  #watched: Watched | null = null;
  #pollCheckedMs = -Infinity;
  #isClosed = false;

  constructor(group: Group, settings: ClientSettings, servers: ServerList, connector: Connector) {
    this.#group = group;
    this.#settings = settings;
    this.#servers = servers;
    this.#connector = connector;
  }

  /** Whether no nearby server has been tried or has failed. */
  get isUntried(): boolean {
    return this.#returnAtMs === -Infinity;
  }

  /** Tries no nearby server for at least `delayMs`. */
  postpone(delayMs: number = returnMs): void {
    this.#returnAtMs = Math.max(this.#returnAtMs, this.#settings.clock.monotonicMs() + delayMs);
  }

  /** Connects to a nearby server, if another attempt is due. */
  tryNearby(nowMs: number, need: "upToDate" | "reachable", onOpened: OnOpened): void {
    if (nowMs < this.#returnAtMs) return;
    this.postpone();
    const { nearby } = this.#group.members;
    this.#start(nearby[this.#returns % nearby.length] ?? null, need, onOpened);
    this.#returns++;
  }

  /** Returns the member id of the server at `address`; null if it does not answer, or if another probe is running. */
  async identify(address: string): Promise<string | null> {
    let nodeId: string | null = null;
    this.#start(address, "reachable", (_, client) => {
      nodeId = client.server.nodeId;
      client.close("the probe has ended");
    });
    await this.#running?.ended;
    return nodeId;
  }

  /** Records an answer to a stale read. If its server is stuck, calls `onStuck` with the address of one that is up to date. */
  afterStaleRead(link: LinkState, nowMs: number, onStuck: (other: string) => void): void {
    if (this.#watched?.link !== link) {
      this.#watched?.stuckTimer?.cancel();
      this.#watched = { link, checkedMs: nowMs, isSuspect: false, stuckTimer: null };
    }
    const watched = this.#watched;
    if (this.#isClosed || nowMs - watched.checkedMs < checkMs) return;
    watched.checkedMs = nowMs;
    watched.isSuspect = true;
    // The next read may be far off, and should already go to another server.
    watched.stuckTimer ??= this.#settings.clock.after(stuckMs, () => {
      watched.stuckTimer = null;
      // The earlier checks may have failed in an election.
      void this.#check(watched);
      this.#findOther(link, () => watched.isSuspect, onStuck);
    });
    void this.#check(watched);
  }

  /**
   * Like {@link afterStaleRead}, for a poll that was held for `heldMs`. A stuck server ends the poll that it holds as if
   * nothing had changed, and the next one would only be late after its whole wait time.
   */
  afterPoll(link: LinkState, heldMs: number, nowMs: number, onStuck: (other: string) => void): void {
    if (heldMs < checkMs || nowMs - this.#pollCheckedMs < checkMs) return;
    this.#pollCheckedMs = nowMs;
    const { progressBytes } = link.client;
    let isAnswered = false;
    const isSilent = (): boolean => !isAnswered && link.client.progressBytes === progressBytes;
    const timer = this.#settings.clock.after(stuckAfterPollMs, () => this.#findOther(link, isSilent, onStuck));
    void this.isUpToDate(link.client).then(() => {
      isAnswered = true;
      timer.cancel();
    });
  }

  /** Aborts the probe, and starts no more. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#watched?.stuckTimer?.cancel();
    this.#running?.abort.abort(new Error("the client was closed"));
    await this.#running?.ended;
  }

  async #check(watched: Watched): Promise<void> {
    if (!await this.isUpToDate(watched.link.client)) return;
    watched.isSuspect = false;
    watched.stuckTimer?.cancel();
    watched.stuckTimer = null;
  }

  #findOther(link: LinkState, isStillStuck: () => boolean, onFound: (other: string) => void): void {
    this.#start(this.#servers.nextOther(link.address), "upToDate", (other, client) => {
      client.close("the probe has ended");
      if (!isStillStuck()) return;
      this.postpone();
      onFound(other);
    });
  }

  #start(address: string | null, need: "upToDate" | "reachable", onOpened: OnOpened): void {
    if (address === null || this.#running !== null || this.#isClosed) return;
    const { clock, attemptTimeoutMs } = this.#settings;
    const abort = new AbortController();
    // One attempt for the dial, and one for the read.
    const timer = clock.after(2 * attemptTimeoutMs, () => abort.abort(new Error("the probe has timed out")));
    const ended = this.#open(address, need, abort.signal, onOpened).finally(() => {
      timer.cancel();
      this.#running = null;
    });
    this.#running = { abort, ended };
  }

  async #open(address: string, need: "upToDate" | "reachable", signal: AbortSignal, onOpened: OnOpened): Promise<void> {
    const attempt = { firstIp: this.#returns, signal, onClosed(): void {} };
    const client = await this.#connector.open(address, attempt).catch(() => null);
    if (client === null) return;
    const close = (): void => client.close("the probe has ended");
    if (signal.aborted) return close();
    signal.addEventListener("abort", close);
    const isUsable = need === "reachable" || await this.isUpToDate(client);
    if (isUsable && client.isOpen) onOpened(address, client);
    else close();
  }

  /** Returns whether the server answers a linearizable read. */
  isUpToDate(client: ServerConnection): Promise<boolean> {
    return new Promise((resolve) => {
      client.call(this.#group.wrap(emptyRead), (outcome) => {
        // A shard group says "elsewhere" only after it has confirmed the read.
        resolve(outcome.kind === "reply" && ["done", "elsewhere"].includes(outcome.body.kind));
      }, readAnyReply);
    });
  }
}
