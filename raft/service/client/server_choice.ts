/**
 * Which server a client tries, and how long it waits for one that is silent.
 *
 * @module
 */
import { slowestBytesPerMs } from "../../node/timing.ts";

/**
 * Every how many rounds all servers are tried. With the pauses between rounds this is about a second after a leader is
 * lost.
 */
const roundsPerFullOne = 8;

/** An attempt that fails within this time was refused, not lost. In milliseconds. */
const refusalMs = 100;

/**
 * The servers that a client tries, and in which order: those given by the caller, and those that the cluster names,
 * because after some time none of the given ones may be left.
 *
 * The given servers come first, because the others' addresses may only work among the servers. Those are tried when no
 * given server can be reached. A server that was silent the last time is skipped, because a dead machine would delay
 * each search for a leader. Every few rounds all servers are tried, in case one has returned. A server that refuses
 * connections costs no time and may be starting, so it is always tried.
 */
export class ServerList {
  readonly #given: readonly string[];
  /** The members that the cluster has named. */
  #named: readonly string[] = [];
  /** The cluster's id; empty until it is known. */
  #clusterId = "";
  /** Whether a server of that cluster has answered that was in touch with a leader. */
  #isCertain = false;
  /** The clusters that each known one continues, by its id. */
  readonly #formerIds = new Map<string, readonly string[]>();
  /** Given servers that were found in other clusters, with these. */
  readonly #elsewhere = new Map<string, string>();
  /** Servers that could not be reached at the last attempt. */
  readonly #unreachable = new Set<string>();
  /** Servers that were silent at the last attempt, and servers that are no longer members. */
  #skipped = new Set<string>();
  /** Servers of this round that were not tried yet. */
  #untried: string[] = [];
  /** Rounds since the last progress. */
  #rounds = 0;
  /** Calls of {@link nextOther}. */
  #otherCount = 0;
  /** Index of the given server that the next round begins with. */
  #first: number;

  /** `given` has at least one server; `first` is the index of the one to begin with. */
  constructor(given: readonly string[], first: number) {
    this.#given = given;
    this.#first = first;
  }

  /** How many servers a round has now. */
  get roundSize(): number {
    return this.#round(false).length;
  }

  /**
   * Returns the other given servers if the client should compare their clusters with that of the server at `address`: no
   * cluster has answered yet, and some given servers are not among the `members` that this one names.
   */
  unverified(address: string, members: readonly string[]): readonly string[] {
    if (this.#isCertain) return [];
    const others = [...new Set(this.#given)].filter((other) => other !== address);
    return others.every((other) => members.includes(other)) ? [] : others;
  }

  /** Returns the next server to try. */
  next(): string {
    if (this.#untried.length === 0) this.#untried = this.#round(++this.#rounds % roundsPerFullOne === 0);
    const address = this.#untried.shift() ?? "";
    const at = this.#given.indexOf(address);
    if (at >= 0) this.#first = (at + 1) % this.#given.length;
    return address;
  }

  /** Returns a server other than the one at `address`, each in turn; null if none is known. */
  nextOther(address: string): string | null {
    const others = [...new Set([...this.#given, ...this.#named])].filter((other) => other !== address);
    return others[this.#otherCount++ % others.length] ?? null;
  }

  /** Called when a leader was found; the next search starts anew. */
  found(): void {
    // This runs for each answer, so it should do little.
    if (this.#untried.length > 0) this.#untried = [];
    this.#rounds = 0;
  }

  /** Called when a server was reached. */
  reached(address: string): void {
    this.#unreachable.delete(address);
    this.#skipped.delete(address);
  }

  /** Called when a server could not be reached, after `tookMs` milliseconds. */
  failed(address: string, tookMs: number): void {
    this.#unreachable.add(address);
    if (tookMs > refusalMs) this.#skipped.add(address);
  }

  /**
   * Whether the client may use the server at `address`. Once a cluster has answered, the client stays with it: the given addresses
   * may lead to two, if nodes of a former cluster are still there. It follows a cluster that continues its own, never back. To a
   * cluster that has nothing to do with its own it goes only if all given servers are in that one: they were replaced.
   */
  isInCluster(address: string, clusterId: string, formerIds: readonly string[] = []): boolean {
    const isGiven = this.#given.includes(address);
    const own = this.#clusterId;
    this.#formerIds.set(clusterId, formerIds);
    if (own === clusterId) this.#elsewhere.delete(address);
    if (own === "" || own === clusterId || formerIds.includes(own)) return true;
    // A server in no cluster serves nothing, and says why.
    if (!this.#isCertain || clusterId === "") return isGiven;
    if (!isGiven || this.#formerIds.get(own)?.includes(clusterId) === true) return false;
    this.#elsewhere.set(address, clusterId);
    return this.#given.every((one) => this.#elsewhere.get(one) === clusterId);
  }

  /**
   * Adds the members that a server named at connection. Forgets none, because that server may have left the cluster.
   */
  addMembers(clusterId: string, addresses: readonly string[]): void {
    if (this.#clusterId === "") this.#clusterId = clusterId;
    if (this.#clusterId === clusterId) this.#named = [...new Set([...this.#named, ...addresses])];
  }

  /** Stays with a cluster from here on, because a server of it has answered that was in touch with a leader. */
  settle(clusterId: string): void {
    this.#clusterId = clusterId;
    this.#isCertain = true;
  }

  /** Replaces the members by those that a server in touch with a leader has named. An empty list has no effect. */
  setMembers(clusterId: string, addresses: readonly string[]): void {
    if (addresses.length === 0) return;
    this.#clusterId = clusterId;
    const former = this.#named.filter((address) => !addresses.includes(address));
    const known = [...this.#given, ...addresses];
    this.#skipped = new Set([...this.#skipped, ...former].filter((address) => known.includes(address)));
    this.#named = addresses;
  }

  #round(isFull: boolean): string[] {
    const given = [...this.#given.slice(this.#first), ...this.#given.slice(0, this.#first)];
    const others = this.#named.filter((address) => !given.includes(address));
    const all = [...given, ...others];
    const isReachable = (address: string): boolean => !this.#unreachable.has(address) && !this.#skipped.has(address);
    const some = (given.some(isReachable) ? given : all).filter((address) => !this.#skipped.has(address));
    return isFull || some.length === 0 ? all : some;
  }
}

/** The shortest silence after which another server is asked who leads, in milliseconds. */
const leastSuspicionMs = 200;

/** A slow answer is forgotten after this time, in milliseconds, and half of it after half of that. */
const memoryMs = 20_000;

/** How often the wait doubles while connections end without an answer. */
const maxDoublings = 2;

/** The longest duration of late, which is forgotten little by little. */
class Slowest {
  #durationMs = 0;
  #atMs = 0;

  note(durationMs: number, nowMs: number): void {
    // Most answers are fast, and do not count.
    if (durationMs < leastSuspicionMs / 2 || durationMs < this.at(nowMs)) return;
    this.#durationMs = durationMs;
    this.#atMs = nowMs;
  }

  at(nowMs: number): number {
    return this.#durationMs * Math.max(0, 1 - (nowMs - this.#atMs) / memoryMs);
  }
}

/**
 * How long a client waits for a silent server, which may be dead or only busy. The waits grow with the time that answers
 * have taken lately. Otherwise an overloaded cluster would get more connections and repeated requests the slower it
 * becomes, and would not recover.
 */
export class AdaptiveTimeout {
  readonly #attemptTimeoutMs: number;
  /** Durations of answers. */
  readonly #answers = new Slowest();
  /** Silences of a server that still led, according to another one. */
  readonly #silences = new Slowest();
  /** Connections closed since the last answer. */
  #hangUps = 0;

  /** `attemptTimeoutMs` is the shortest silence after which a connection is closed, in milliseconds. */
  constructor(attemptTimeoutMs: number) {
    this.#attemptTimeoutMs = attemptTimeoutMs;
  }

  /** Returns the silence after which another server is asked who leads, in milliseconds. */
  suspicionMs(nowMs: number): number {
    return Math.max(leastSuspicionMs, 2 * this.#answers.at(nowMs), 2 * this.#silences.at(nowMs));
  }

  /** Returns the silence after which the connection is closed, in milliseconds, with requests of `bytes` bytes under way. */
  hangUpMs(nowMs: number, bytes = 0): number {
    const leastMs = Math.max(this.#attemptTimeoutMs, 2 * this.#answers.at(nowMs));
    return leastMs * 2 ** Math.min(this.#hangUps, maxDoublings) + bytes / slowestBytesPerMs;
  }

  /** Notes an answer that took `tookMs`. */
  answered(tookMs: number, nowMs: number): void {
    this.#hangUps = 0;
    this.#answers.note(tookMs, nowMs);
  }

  /** Notes that a server still led after it had been silent for `silentMs`. */
  stillLed(silentMs: number, nowMs: number): void {
    this.#silences.note(silentMs, nowMs);
  }

  /** Notes that a connection was closed because its server was silent. */
  hungUp(): void {
    this.#hangUps++;
  }
}
