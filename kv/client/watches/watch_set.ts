/**
 * Lets the watches of a client share one long poll for each Raft group. The server remembers the set of watches, so a
 * poll carries only those that have joined or left; `kv/protocol.ts` has the rules.
 *
 * A watch is a member from when its consumer asks for changes until it gets some, so a slow consumer delays no other
 * watch. A watch that the set cannot serve is *handed back*: it gets its position without changes, and then sends one
 * poll of its own, which reports the error, tries other servers or follows a shard. Only a refusal of the access
 * token fails the members directly. Watches of the same keys that join together at the same position share a member.
 *
 * @module
 */
import { ClerkError } from "../errors.ts";
import { expectAnswer } from "../results.ts";
import { clerkWatchWaitMs, maxWatchSetEdits } from "../../limits.ts";
import type { KvAnswer, WatchSetAnswer } from "../../operations/answers.ts";
import type { KvQuery } from "../../operations/queries.ts";
import type { KeyChange, WatchReading, WatchSelection } from "../../state/watches.ts";
import { type Clock, type Timer, yieldToEvents } from "../../../raft/common/ports/clock.ts";
import { defineThresholds } from "../../../raft/common/hooks/thresholds.ts";
import type { ServiceWaitOptions } from "../../../raft/rsm/service/client/contracts/options.ts";

const thresholds = defineThresholds("kvWatchSet", {
  /**
   * While at most this many watches wait, each has its own poll. In a set, a change that closely follows another
   * watch's change waits for the next poll, which takes up to a round trip.
   */
  ownPolls: { normal: 8, tiny: 0 },
});

/** How long watches poll alone after a set's poll has failed, in milliseconds. */
const fallbackMs = 60_000;

/**
 * Watches also poll alone once this many sets in a row were lost before their first answer. A lost reply explains one,
 * but a server that drops every set would otherwise be asked again for ever.
 */
const maxLostSets = 3;

/** The interval at which a set looks for reassigned shards, in milliseconds. */
const routeCheckMs = 1_000;

/** Sends a long poll. */
export type Wait = (query: KvQuery, options: ServiceWaitOptions) => Promise<KvAnswer>;

/** What one or more watches wait for in a set. */
export interface Member extends WatchSelection {
  readonly shard: number;
  readonly wait: Wait;
  /** The watch has no unseen change before this index. */
  index: number;
  /** The sequence number of the poll that has added it; Infinity before that. */
  addedBy: number;
}

type Changes = Extract<WatchReading, { readonly kind: "changes" }>;

/** A watch that waits in a set. The set calls one of its functions, once. */
export interface Waiter {
  readonly resolve: (reading: Changes) => void;
  readonly reject: (error: ClerkError) => void;
}

/** A member and its watches, of which there is at least one. */
export interface Entry {
  readonly id: number;
  readonly member: Member;
  readonly waiters: Set<Waiter>;
}

interface WatchSetOptions {
  readonly clock: Clock;
  /** Returns an id that this client has used for no other set of any group. */
  readonly nextId: () => number;
  /** Whether the client now expects a shard at another group than this set's; null without shards. */
  readonly isReassigned: ((shard: number) => boolean) | null;
}

/** The numbered polls of one set at the server. They all take the route of one member, to stay in order. */
interface Series {
  readonly id: number;
  readonly shard: number;
  readonly wait: Wait;
  readonly stop: AbortController;
  sent: number;
  answered: number;
}

/** The watches of a client that wait at one Raft group. */
export class WatchSet {
  /** The number of watches that poll this group alone, which `WatchPoller` counts. */
  ownPolls = 0;
  readonly clock: Clock;
  readonly #options: WatchSetOptions;
  readonly #members = new Map<number, Entry>();
  #lastMemberId = 0;
  /** The entry that was last created for each key, until the next poll. Only these can be shared. */
  readonly #latest = new Map<string, Entry>();
  /** The edits that have not been sent. */
  readonly #added = new Map<number, Member>();
  #removed: { readonly id: number }[] = [];
  #series: Series | null = null;
  /** See {@link maxLostSets}. */
  #lostSets = 0;
  #dueMs = Infinity;
  #disabledUntilMs = -Infinity;
  #sendTimer: Timer | null = null;
  #routeTimer: Timer | null = null;

  constructor(options: WatchSetOptions) {
    this.#options = options;
    this.clock = options.clock;
  }

  /** See {@link WatchProgress}. */
  get dueMs(): number {
    return this.#dueMs;
  }

  /** Whether a watch should {@link join}. */
  accepts(isPart: boolean): boolean {
    const isWorthwhile = isPart || this.#members.size + this.ownPolls >= thresholds.ownPolls;
    return isWorthwhile && this.clock.monotonicMs() >= this.#disabledUntilMs;
  }

  /** Resolves `waiter` when the member has changes, or is handed back. May reject it with "forbidden". */
  join(member: Member, waiter: Waiter): Entry {
    const latest = this.#latest.get(member.key);
    if (latest !== undefined && this.#added.has(latest.id) && areEqual(latest.member, member)) {
      latest.waiters.add(waiter);
      return latest;
    }
    if (this.#members.size === 0) {
      this.#expectAnswer();
      this.#checkRoutes();
    }
    const entry = { id: ++this.#lastMemberId, member, waiters: new Set<Waiter>().add(waiter) };
    this.#members.set(entry.id, entry);
    this.#latest.set(member.key, entry);
    this.#added.set(entry.id, member);
    this.#scheduleSending();
    return entry;
  }

  /** Hands a watch back. */
  leave({ id, member, waiters }: Entry, waiter: Waiter): void {
    if (waiters.size === 1) return this.#cancel(id);
    waiters.delete(waiter);
    waiter.resolve(readingOf([], member.index, 0));
  }

  /** Hands back all members, and accepts none for `forMs` milliseconds. */
  disable(forMs = Infinity): void {
    this.#disabledUntilMs = this.clock.monotonicMs() + forMs;
    for (const id of this.#members.keys()) this.#settle(id);
  }

  /** Fails the members, some in each turn. The access token may read nothing, so their own polls would fail too. */
  #fail(error: ClerkError): void {
    if (this.#series !== null) this.#endSeries();
    this.#disabledUntilMs = this.clock.monotonicMs() + fallbackMs;
    this.#sendTimer?.cancel();
    // While this timer is set, no poll is scheduled. The last member cancels it.
    this.#sendTimer = this.clock.after(0, () => this.#fail(error));
    for (const { id, waiters } of this.#members.values().take(maxWatchSetEdits)) {
      for (const waiter of waiters) waiter.reject(error);
      waiters.clear();
      this.#settle(id);
    }
  }

  #cancel(id: number): void {
    if (!this.#members.has(id)) return;
    const series = this.#series;
    if (!this.#added.has(id)) this.#removed.push({ id });
    this.#settle(id);
    if (this.#members.size > 0) return this.#scheduleSending();
    // An empty set frees the server's set. It is not retried, because that would keep the process alive.
    const stop = new AbortController();
    const query = { kind: "watchSet", set: this.#options.nextId(), sequence: 0, added: [], removed: [] } as const;
    series?.wait(query, { waitMs: 0, signal: stop.signal }).catch(() => {});
    queueMicrotask(() => stop.abort());
  }

  /** Removes a member, and gives it its reading. Without changes, that hands it back. */
  #settle(id: number, changes: readonly KeyChange[] = [], index = 0, offset = 0): void {
    const entry = this.#members.get(id);
    if (entry === undefined) return;
    const { member, waiters } = entry;
    this.#members.delete(id);
    this.#added.delete(id);
    const reading = readingOf(changes, Math.max(index, member.index), offset);
    const needsCopies = waiters.size > 1 && changes.some(({ value }) => typeof value !== "string");
    for (const waiter of waiters) {
      waiter.resolve(needsCopies ? { ...reading, changes: changes.map(withOwnBytes) } : reading);
    }
    if (this.#members.size > 0) return;
    this.#latest.clear();
    this.#endSeries();
    this.#routeTimer?.cancel();
    this.#sendTimer?.cancel();
    this.#sendTimer = null;
  }

  /** The next poll will start a new set at the server, with all members. */
  #endSeries(): void {
    this.#series?.stop.abort();
    this.#series = null;
    this.#removed = [];
    for (const [id, { member }] of this.#members) {
      member.addedBy = Infinity;
      this.#added.set(id, member);
    }
  }

  #expectAnswer(): void {
    this.#dueMs = this.clock.monotonicMs() + clerkWatchWaitMs;
  }

  /** Keeps watches from waiting for a group that is down and does not have their shard. */
  #checkRoutes(): void {
    const { clock, isReassigned } = this.#options;
    if (isReassigned === null) return;
    this.#routeTimer = clock.after(routeCheckMs, () => this.#checkRoutes());
    // A group that works hands a watch back by itself, after the shard's last change.
    if (clock.monotonicMs() > this.#dueMs + routeCheckMs) {
      for (const [id, { member }] of this.#members) if (isReassigned(member.shard)) this.#settle(id);
    }
    if (this.#series === null || !isReassigned(this.#series.shard) || this.#stayingMember === undefined) return;
    this.#endSeries();
    this.#scheduleSending();
  }

  /** A member whose route leads to this set's group. */
  get #stayingMember(): Member | undefined {
    return this.#members.values().find(({ member }) => !this.#options.isReassigned?.(member.shard))?.member;
  }

  /** Waits for the next turn of the event loop, by when prompt consumers have joined again. */
  #scheduleSending(): void {
    this.#sendTimer ??= yieldToEvents(this.clock, () => {
      this.#sendTimer = null;
      this.#latest.clear();
      const [first] = this.#added.values();
      this.#series ??= this.#newSeries(this.#stayingMember ?? first as Member);
      const series = this.#series;
      while (series.sent === series.answered || this.#added.size + this.#removed.length > 0) void this.#poll(series);
    });
  }

  #newSeries({ shard, wait }: Member): Series {
    return { id: this.#options.nextId(), shard, wait, stop: new AbortController(), sent: 0, answered: 0 };
  }

  async #poll(series: Series): Promise<void> {
    const sequence = series.sent++;
    const joining = this.#added.entries().take(maxWatchSetEdits).toArray();
    const kind = joining.some(([, member]) => member.reportsExpiry) ? "watchSetWithExpiry" : "watchSet";
    const added = joining.map(([id, member], at, all) => {
      this.#added.delete(id);
      member.addedBy = sequence;
      const { shard, isPrefix, key, index } = member;
      return { id, shard, isPrefix, key: key === all[at - 1]?.[1].key ? null : key, index };
    });
    const removed = this.#removed.splice(0, maxWatchSetEdits);
    const query = { kind, set: series.id, sequence, added, removed } as const;
    const { signal } = series.stop;
    const answer = await series.wait(query, { waitMs: clerkWatchWaitMs, signal })
      .then((found) => expectAnswer("watchSet", found))
      .catch((error) => error instanceof ClerkError && error.code === "forbidden" ? error : null);
    if (series !== this.#series) return;
    if (answer instanceof ClerkError) return this.#fail(answer);
    // The members' own polls report the error, unless it concerns only sets.
    if (answer === null) return this.disable(fallbackMs);
    this.#scheduleSending();
    // After a missing answer, this one's progress could skip the changes that were in it.
    const isNext = sequence === series.answered;
    if (answer.isKnown) series.answered++;
    if (answer.isKnown && isNext) return this.#apply(answer, sequence);
    this.#endSeries();
    if (series.answered === 0) this.#lostSets++;
    if (this.#lostSets >= maxLostSets) return this.disable(fallbackMs);
    // The route may now lead to another group, where this set and that group's would replace each other for ever.
    if (this.#stayingMember === undefined) this.disable(0);
  }

  #apply({ readings, progress }: WatchSetAnswer, sequence: number): void {
    this.#lostSets = 0;
    this.#expectAnswer();
    for (const { id, changes, index, offset } of readings) this.#settle(id, changes, index, offset);
    if (progress.length === 0) return;
    const indexes = new Map(progress.map(({ shard, index }) => [shard, index]));
    for (const { member } of this.#members.values()) {
      if (member.addedBy <= sequence) member.index = Math.max(member.index, indexes.get(member.shard) ?? 0);
    }
  }
}

function areEqual(a: Member, b: Member): boolean {
  return a.index === b.index && a.shard === b.shard && a.isPrefix === b.isPrefix && a.reportsExpiry === b.reportsExpiry;
}

function readingOf(changes: readonly KeyChange[], index: number, offset: number): Changes {
  return { kind: "changes", changes, index, offset, isAll: false };
}

/** A consumer may modify the bytes that it gets. */
function withOwnBytes(change: KeyChange): KeyChange {
  const { value } = change;
  return typeof value === "string" ? change : { ...change, value: value.slice() };
}
