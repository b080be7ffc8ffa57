/**
 * Makes a client's calls on a key take effect in the order in which they were made.
 *
 * Each call takes a *place*, with *claims* on what it reads and writes. Two calls *conflict* if their claims overlap and
 * one of them writes, or if both read the same single key and neither is stale (`claims.ts`). But the write of a key
 * does not conflict with an earlier query of a range. Otherwise the lists and inserts of unrelated callers would form
 * one chain, with a round trip for each link.
 *
 * Invariants:
 * 1. A call enters the send queue only if each earlier call that conflicts with it has an outcome, or lies in the very
 *    batch that it joins. Until then it is *held* (`gate.ts`). The cluster executes a batch in order, so retries,
 *    redirects, new sessions, shard moves and partial replies cannot reorder conflicting calls. If a batch is split,
 *    its conflicting parts go one at a time.
 * 2. A call that has failed holds nothing back. If its outcome is "unknown", it may still take effect after later calls.
 * 3. A call waits only for earlier calls that conflict with it, so there is no cycle. The exception is flow control:
 *    while {@link thresholds}`.ranges` ranges of commands are pending, all further calls wait in one queue.
 * 4. A held call is an ordinary pending call. Its arguments are encoded, and its timeout, its signal and a close end it.
 *    A close sends the held commands, as it would have had they not been held.
 * 5. A call of several requests keeps one place from its start to its end. Its *steps* wait for what that place waits
 *    for, and for nothing else. Once the place is given up, they wait for nothing.
 * 6. A held call waits for one blocker at a time, and searches again when that ends. A call with an outcome leaves
 *    nothing behind.
 * 7. The order is kept by the client alone, with any server. A call without claims, such as a renewal, never waits.
 *
 * @module
 */
import { type Linked, LinkedList } from "../../../../common/containers/linked_list.ts";
import { defineThresholds } from "../../../../common/hooks/thresholds.ts";
import { type Claim, type Claimant, ClaimTable, passesNone } from "./claims.ts";

const thresholds = defineThresholds("callOrder", {
  /** Each write is compared with the ranges of all pending commands, so their number must have a bound. */
  ranges: { normal: 1024, tiny: 2 },
});

/** The request that occupies a place. */
export interface Occupant {
  readonly isQuery: boolean;
  /** Whether it is a command, or a query that a pending command reads for. */
  readonly isSentAsCommand: boolean;
  /** Tries again to enter the send queue, because its blocker has ended or has entered it. */
  wake(): void;
}

/** A call's position in the order. Only its {@link CallOrder} changes it. */
export class Place implements Claimant, Linked<Place>, Disposable {
  readonly order: CallOrder;
  readonly serial: number;
  readonly claims: readonly Claim[];
  /** The call that this one is a step of. A step has no claims of its own. */
  readonly parent: Place | null;
  /** Whether the place was taken for one request that cannot be encoded yet. That request occupies it. */
  readonly isForOneRequest: boolean;
  occupant: Occupant | null = null;
  /** Whether its claims are in the table, or are still waiting for the number of ranges to fall. */
  isListed = false;
  isGivenUp = false;
  /** The claim that was last blocked. A search resumes there, or many claims with many blockers would take quadratic time. */
  searchAt = 0;
  /** The places that wait for this one. */
  waiters: LinkedList<Place> | null = null;
  /** The list in which this place waits, and its neighbours there. */
  list: LinkedList<Place> | null = null;
  previous: Place | null = null;
  next: Place | null = null;

  constructor(order: CallOrder, serial: number, claims: readonly Claim[], parent: Place | null, isForOne: boolean) {
    this.order = order;
    this.serial = serial;
    this.claims = claims;
    this.parent = parent;
    this.isForOneRequest = isForOne;
  }

  /** Whether every earlier call that conflicts with this one has ended. */
  get isClear(): boolean {
    return this.order.blockerOf(this, passesNone) === null;
  }

  /** The same, apart from queries that are not sent as commands. */
  get followsNoCommand(): boolean {
    return this.order.blockerOf(this, ({ occupant }) => occupant?.isSentAsCommand === false) === null;
  }

  [Symbol.dispose](): void {
    this.order.giveUp(this);
  }
}

const noClaims: readonly Claim[] = [];

/** The places of one client's pending calls. The clients of a sharded store's shards share one. */
export class CallOrder {
  readonly #table = new ClaimTable();
  readonly #unlisted = new LinkedList<Place>();
  readonly #toWake = new LinkedList<Place>();
  #isWaking = false;
  #lastSerial = 0;
  #count = 0;
  #isEnabled = true;

  /** Whether no call has a place. */
  get isIdle(): boolean {
    return this.#count === 0;
  }

  /** Stops ordering calls. This suits a client whose calls come from unrelated callers. */
  disable(): void {
    this.#isEnabled = false;
  }

  /** Takes the next place. The caller must dispose of it. */
  take(claims: readonly Claim[], isForOneRequest = false): Place {
    this.#count++;
    const place = new Place(this, ++this.#lastSerial, this.#isEnabled ? claims : noClaims, null, isForOneRequest);
    if (this.#unlisted.oldest === null && this.#table.rangeCount < thresholds.ranges) this.#list(place);
    else moveTo(this.#unlisted, place);
    return place;
  }

  /** Whether a call with these claims would have to wait for nothing. */
  isClear(claims: readonly Claim[]): boolean {
    const place = this.take(claims);
    // A minifier would inline `using place`, and drop its disposal.
    using _place = place;
    return place.isClear;
  }

  /** Returns the place for a request of the call that has taken `given`; null if the request is not ordered. */
  placeWithin(given: Place): Place | null {
    // Options travel, for example to the client of a shard controller.
    if (given.order !== this || given.isGivenUp) return null;
    return given.isForOneRequest ? given : this.stepOf(given);
  }

  /** Returns the place for a further request of the call that has taken `place`. */
  stepOf(place: Place): Place {
    return new Place(this, place.serial, noClaims, place, true);
  }

  /** Returns a place that `place` must wait for, or null. It need not wait for a call that it `passes`. */
  blockerOf(place: Place, passes: (other: Place) => boolean): Place | null {
    if (place.isGivenUp) return null;
    if (place.parent !== null) return this.blockerOf(place.parent, passesNone);
    if (!place.isListed) return place;
    const { claims } = place;
    for (let count = 0; count < claims.length; count++) {
      const blocker = this.#table.blockerOf(
        claims[place.searchAt] as Claim,
        place,
        passes as (other: Claimant) => boolean,
      );
      if (blocker !== null) return blocker as Place;
      if (++place.searchAt === claims.length) place.searchAt = 0;
    }
    return null;
  }

  /** For a place that claims one range; see `ClaimTable.nearestWrittenKey`. */
  nearestWrittenKey(place: Place, reverse: boolean): string | null {
    const [range] = place.claims;
    return range !== undefined && place.isListed ? this.#table.nearestWrittenKey(range, place, reverse) : null;
  }

  /** Wakes the occupant of `place` when something has changed for the result of {@link blockerOf}. */
  wait(place: Place, blocker: Place): void {
    // An unlisted place blocks itself, and is woken when it is listed.
    if (blocker !== place) moveTo(blocker.waiters ??= new LinkedList(), place);
  }

  /** Wakes the places that wait for one. They are woken in a loop, because a chain may have any length. */
  wakeWaitersOf({ waiters }: Place): void {
    while (waiters?.oldest) moveTo(this.#toWake, waiters.oldest);
    if (this.#isWaking || this.#toWake.oldest === null) return;
    this.#isWaking = true;
    try {
      for (let place: Place | null = this.#toWake.oldest; place !== null; place = this.#toWake.oldest) {
        moveTo(null, place);
        place.occupant?.wake();
      }
    } finally {
      this.#isWaking = false;
    }
  }

  /** Whether a query waits for a place, directly or behind other calls. */
  holdsBackQuery(place: Place): boolean {
    // A call is reached through each of its steps.
    const reached = new Set([place.parent ?? place]);
    for (const { waiters } of reached) {
      for (const waiter of waiters ?? []) {
        if (waiter.occupant?.isQuery) return true;
        reached.add(waiter.parent ?? waiter);
      }
    }
    return false;
  }

  /** Removes a place, and wakes those that waited for it. It is idempotent. */
  giveUp(place: Place): void {
    if (place.isGivenUp) return;
    place.isGivenUp = true;
    moveTo(null, place);
    if (place.parent !== null) return this.wakeWaitersOf(place);
    this.#count--;
    for (const claim of place.isListed ? place.claims : noClaims) this.#table.remove(claim);
    while (this.#unlisted.oldest !== null && this.#table.rangeCount < thresholds.ranges) {
      const next = this.#unlisted.oldest;
      this.#list(next);
      moveTo(this.#toWake, next);
      while (next.waiters?.oldest) moveTo(this.#toWake, next.waiters.oldest);
    }
    this.wakeWaitersOf(place);
  }

  #list(place: Place): void {
    place.isListed = true;
    for (const claim of place.claims) this.#table.add(claim, place);
  }
}

function moveTo(list: LinkedList<Place> | null, place: Place): void {
  place.list?.remove(place);
  place.list = list;
  list?.add(place);
}
