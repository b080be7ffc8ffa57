/**
 * A cluster of real servers on simulated machines. It provides the playground's operations: cutting power and links,
 * delaying and dropping messages, and writing and reading keys. Everything that happens is recorded on a tape (see
 * `tape.ts`).
 *
 * @module
 */
import { Clerk, KvServer, type KvServerOptions, type Platform } from "../../mod.ts";
import type { Message, PeerMessage } from "../../raft/core/message.ts";
import type { Entry } from "../../raft/core/types.ts";
import { isForwardMessage } from "../../raft/wire/forward_messages.ts";
import { decodeMessage } from "../../raft/wire/message_codec.ts";
import { type FrameInfo, type HeldFrame, Simulation, type Timer } from "../../raft/testing/mod.ts";
import { describeMessage } from "./messages.ts";
import { record } from "./recorder.ts";
import { emptyTape, type Flight, latest, linkName, type NodeFrame, type Tape } from "../common/tape.ts";

/** Options of a {@link World}. */
export interface WorldOptions {
  /** Number of nodes, named n1, n2, …. */
  readonly nodes: number;
  /** Seed for all randomness. */
  readonly seed: number;
  /** Additional options for each server. */
  readonly server?: Pick<KvServerOptions, "limits" | "maxRaftState" | "timeoutMs">;
}

/** Range of the latency between two nodes, in milliseconds. Each link has a fixed latency. */
const flightMs = { min: 10, max: 25 };

/** Delay between two writes of {@link World.keepWriting}, in milliseconds. */
const pauseMs = 25;

/**
 * Number of recent writes to remember. The page labels each log entry with the write that it contains, such as
 * "color=red". An entry gets its label when the leader first sends it, so older writes are not needed.
 */
const maxNamed = 200;

/** Size of the length prefix of a network frame. */
const frameHeaderBytes = 4;

/** A message in flight. */
interface Launched {
  readonly flight: Flight;
  readonly deliver: () => void;
  timer: Timer;
}

export class World implements Disposable {
  /** The recording of the cluster. */
  readonly tape: Tape;
  /** The simulation that runs the cluster in virtual time. */
  readonly simulation: Simulation;
  /** Decides whether to drop a message. */
  losesMessage: (message: Message, from: string, to: string) => boolean = () => false;
  /**
   * Overrides the jitter of a node's election timeout, by node name. The timeout is `minimum * (1 + jitter)`, and by
   * default the jitter is a random number in [0, 1). An override takes effect when the node next picks a timeout, for
   * example when it learns of a new leader.
   */
  readonly timeoutJitter = new Map<string, number>();
  readonly #options: WorldOptions;
  readonly #peers: Readonly<Record<string, string>>;
  readonly #recording: Disposable;
  readonly #clerk: Clerk;
  readonly #launched = new Map<number, Launched>();
  readonly #cut = new Set<string>();
  /** Recent writes, for labelling the log entries that contain them. */
  readonly #written: { readonly label: string; readonly parts: readonly string[] }[] = [];
  #nextFlight = 1;

  /** Starts all nodes. */
  constructor(options: WorldOptions) {
    this.#options = options;
    const names = Array.from({ length: options.nodes }, (_, position) => `n${position + 1}`);
    this.#peers = Object.fromEntries(names.map((name, position) => [name, `127.0.0.1:${7001 + position}`]));
    this.tape = emptyTape(names);
    this.simulation = new Simulation({
      seed: options.seed,
      guard: false,
      network: { latency: { minMs: 0.001, maxMs: 0.001 }, fragmentProbability: 0 },
    });
    this.simulation.network.intercept((frame) => this.#intercept(frame));
    this.#recording = record(this.simulation, this.tape);
    for (const name of names) this.powerOn(name);
    this.tape.notes.length = 0;
    // The playground runs in slow motion, so let the client try another node sooner than it does by default.
    const timeouts = { timeoutMs: 3_000, attemptTimeoutMs: 300 };
    this.#clerk = new Clerk(Object.values(this.#peers), { ...this.simulation.process("you").start(), ...timeouts });
  }

  /** Simulated time, in milliseconds. */
  get nowMs(): number {
    return this.simulation.nowMs;
  }

  /** Returns a node's current state, as recorded on the tape. */
  node(name: string): NodeFrame | undefined {
    return latest(this.tape.frames[name] ?? [], this.nowMs);
  }

  /** The running leader with the highest term, or null. */
  get leader(): string | null {
    const leaders = this.tape.nodes.filter((name) =>
      this.node(name)?.power === "on" && this.node(name)?.role === "leader"
    );
    return leaders.sort((one, other) => (this.node(other)?.term ?? 0) - (this.node(one)?.term ?? 0))[0] ?? null;
  }

  /** Starts a node that is off. */
  powerOn(name: string): void {
    const process = this.simulation.process(name);
    if (process.isAlive) return;
    const machine = process.start();
    const random = { next: () => this.timeoutJitter.get(name) ?? machine.random.next() };
    const platform: Platform = { ...machine, random };
    const peers = this.#peers;
    KvServer.start({ id: name, listen: peers[name] ?? "", peers, dataDir: "data", platform, ...this.#options.server })
      .catch((error) => this.#note("fault", `${name} failed to start: ${error.message}`));
  }

  /** Cuts a node's power. */
  powerOff(name: string): void {
    this.simulation.process(name).kill({ kind: "power", disk: "none" });
  }

  /** Whether the link between two nodes is cut. */
  isCut(one: string, other: string): boolean {
    return this.#cut.has(linkName(one, other));
  }

  /** Cuts or restores a link in both directions. */
  setCut(one: string, other: string, isCut: boolean): void {
    const name = linkName(one, other);
    if (one === other || this.#cut.has(name) === isCut) return;
    const { network } = this.simulation;
    for (const [from, to] of [[one, other], [other, one]] as const) {
      isCut ? network.block(from, to) : network.unblock(from, to);
    }
    if (isCut) this.#cut.add(name);
    else this.#cut.delete(name);
    this.tape.cuts.push({ atMs: this.nowMs, links: [...this.#cut] });
    if (!isCut) return;
    for (const { flight } of [...this.#launched.values()]) {
      if (linkName(flight.from, flight.to) === name) this.lose(flight.id);
    }
  }

  /** Partitions these nodes from the others. Without arguments, restores all links. */
  partition(...group: readonly string[]): void {
    const { nodes } = this.tape;
    for (const one of nodes) {
      for (const other of nodes) this.setCut(one, other, group.includes(one) !== group.includes(other));
    }
  }

  /** Drops a message in flight. */
  lose(id: number): void {
    const launched = this.#launched.get(id);
    if (launched === undefined) return;
    launched.timer.cancel();
    this.#land(launched, true);
  }

  /** Delays a message in flight. */
  delay(id: number, byMs: number): void {
    const launched = this.#launched.get(id);
    if (launched === undefined) return;
    launched.timer.cancel();
    launched.flight.endMs += byMs;
    launched.timer = this.simulation.scheduler.at(launched.flight.endMs, () => this.#arrive(launched));
  }

  /** Cuts the leader's power, if there is a leader. */
  killLeader(): void {
    const { leader } = this;
    if (leader !== null) this.powerOff(leader);
  }

  /** Powers on all nodes and restores all links. */
  heal(): void {
    this.partition();
    for (const name of this.tape.nodes) this.powerOn(name);
  }

  /**
   * Writes `key` repeatedly until the simulation is disposed of. Passes the latency of each successful write to
   * `onWritten`. The writes do not appear in the page's list of events.
   */
  async keepWriting(key: string, onWritten: (tookMs: number) => void): Promise<void> {
    for (let count = 1;; count++) {
      this.#rememberWrite(`${key}=${count}`, key, String(count));
      const startedMs = this.nowMs;
      if (await this.#clerk.put(key, String(count)).then(() => true, () => false)) onWritten(this.nowMs - startedMs);
      await this.sleep(pauseMs);
    }
  }

  /** Remembers a write's label, and the strings by which its log entry is recognized. */
  #rememberWrite(label: string, ...strings: readonly string[]): void {
    this.#written.push({ label, parts: strings.map(asEncoded) });
    if (this.#written.length > maxNamed) this.#written.shift();
  }

  /** Writes a key through a client that can reach every node. */
  async put(key: string, value: string): Promise<string> {
    this.#rememberWrite(`${key}=${shorten(value)}`, key, value);
    return await this.#call(`put ${key} ${shorten(value)}`, async () => {
      await this.#clerk.put(key, value);
      return "done";
    });
  }

  /** Appends to a key's value through a client that can reach every node. */
  async append(key: string, value: string): Promise<string> {
    this.#rememberWrite(`${key}+=${shorten(value)}`, key, value);
    return await this.#call(`append ${key} ${shorten(value)}`, async () => {
      await this.#clerk.append(key, value);
      return "done";
    });
  }

  /** Deletes a key through a client that can reach every node. */
  async delete(key: string): Promise<string> {
    this.#rememberWrite(`del ${key}`, key);
    return await this.#call(`delete ${key}`, async () => await this.#clerk.delete(key) ? "done" : "no such key");
  }

  /** Reads a key through a client that can reach every node. */
  async get(key: string): Promise<string> {
    return await this.#call(`get ${key}`, async () => JSON.stringify(await this.#clerk.get(key)));
  }

  /** Adds a line of narration to the page's list of events. */
  narrate(text: string): void {
    this.#note("story", text);
  }

  /** Resolves after `durationMs` of simulated time. */
  sleep(durationMs: number): Promise<void> {
    return this.simulation.sleep(durationMs);
  }

  /** Polls `condition` every millisecond until it holds. Rejects after a minute of simulated time. */
  async until(condition: () => boolean, what: string): Promise<void> {
    const untilMs = this.nowMs + 60_000;
    while (!condition()) {
      if (this.nowMs > untilMs) throw new Error(`Waited a minute for ${what}`);
      await this.sleep(1);
    }
  }

  /** Kills all processes and stops the recording. */
  [Symbol.dispose](): void {
    this.simulation[Symbol.dispose]();
    this.#recording[Symbol.dispose]();
  }

  async #call(what: string, run: () => Promise<string>): Promise<string> {
    const startedMs = this.nowMs;
    const outcome = await run().catch((error) => error instanceof Error ? error.message : String(error));
    const text = `${what}: ${outcome}`;
    this.#note("client", `${text} (${Math.round(this.nowMs - startedMs)} ms)`);
    return text;
  }

  #note(kind: "story" | "client" | "fault", text: string): void {
    this.tape.notes.push({ atMs: this.nowMs, kind, text });
  }

  #intercept({ from, to, role, bytes }: FrameInfo): HeldFrame | null {
    const message = role === "peer" && from !== to ? readMessage(bytes.subarray(frameHeaderBytes)) : null;
    if (message === null || message.type === "StateDigest") return null;
    if (message.type === "AppendEntries") this.#label(message.entries);
    return { kind: "held", take: (deliver) => this.#launch(message, from, to, deliver) };
  }

  #launch(message: Message, from: string, to: string, deliver: () => void): void {
    const { scheduler, random, nowMs } = this.simulation;
    const takesMs = random.stream(linkName(from, to)).between(flightMs.min, flightMs.max);
    const isLost = this.isCut(from, to) || this.losesMessage(message, from, to);
    const endMs = nowMs + (isLost ? takesMs / 2 : takesMs);
    const entries = message.type === "AppendEntries" ? message.entries.length : 0;
    const id = this.#nextFlight++;
    const flight = {
      id,
      from,
      to,
      type: message.type,
      text: describeMessage(message),
      entries,
      sentMs: nowMs,
      endMs,
      isLost,
    };
    this.tape.flights.push(flight);
    if (isLost) return;
    const launched: Launched = { flight, deliver, timer: scheduler.at(endMs, () => this.#arrive(launched)) };
    this.#launched.set(id, launched);
  }

  #arrive(launched: Launched): void {
    this.#land(launched, !this.simulation.process(launched.flight.to).isAlive);
    launched.deliver();
  }

  #land({ flight }: Launched, isLost: boolean): void {
    this.#launched.delete(flight.id);
    flight.endMs = this.nowMs;
    flight.isLost = isLost;
  }

  /**
   * Labels each log entry with its write, such as "color=red". The write is found by searching the entry's bytes for
   * the keys and values of recent writes.
   */
  #label(entries: readonly Entry[]): void {
    for (const entry of entries) {
      const name = `${entry.index}.${entry.term}`;
      if (name in this.tape.labels || entry.kind !== "command") continue;
      const text = asText(entry.data);
      const matches = this.#written.filter(({ parts }) => parts.every((part) => text.includes(part)));
      // A deletion has only a key, so it also matches the entries of other writes to that key.
      const written = matches.findLast(({ parts }) => parts.length > 1) ?? matches.at(-1);
      if (written !== undefined) this.tape.labels[name] = written.label;
    }
  }
}

/** Decodes bytes as Latin-1. */
function asText(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) text += String.fromCharCode(byte);
  return text;
}

/**
 * Returns a string as it is encoded in a command. `#label` searches log entries for the result. For a short string, the
 * result includes the CBOR length prefix, so that "1" does not match inside "10".
 */
function asEncoded(text: string): string {
  const bytes = new TextEncoder().encode(text);
  return (bytes.length < 24 ? String.fromCharCode(0x60 + bytes.length) : "") + asText(bytes);
}

function shorten(value: string): string {
  return value.length > 12 ? `${value.slice(0, 11)}…` : value;
}

/** Decodes the message in a network frame. Returns null for a handshake or a ping. */
function readMessage(item: Uint8Array): PeerMessage | null {
  try {
    const message = decodeMessage(item);
    return message === null || isForwardMessage(message) ? null : message;
  } catch {
    return null;
  }
}
