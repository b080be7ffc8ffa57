/**
 * Tests many concurrent `follow()` iterators, called viewers. Viewers with the same selector share its evaluation. Long
 * evaluations yield to the event loop, and a viewer that has ended leaks no memory.
 */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { ContactMonitor } from "../../../../raft/replicate/feed/contact_monitor.ts";
import { Follow, type FollowOptions } from "../../../../raft/replicate/feed/follow.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";
import { Viewers } from "../../../../raft/replicate/feed/viewers.ts";
import { CallError } from "../../../../raft/rsm/service/client/contracts/call_error.ts";
import { ManualClock, settle } from "../../../support/manual_clock.ts";
import { slow } from "../../../support/slow.ts";

interface State {
  seats: number[];
  visits: number;
}

class ViewersFixture {
  readonly clock = new ManualClock();
  catchUp = (): Promise<void> => Promise.resolve();
  readonly #state = new PlainState<State>({ seats: [], visits: 0 });
  #change = Promise.withResolvers<void>();
  readonly #contact = new ContactMonitor({ clock: this.clock, isLost: () => false, limitMs: 1, error: Error });
  readonly #viewers = new Viewers({
    clock: this.clock,
    closed: new AbortController().signal,
    catchUp: () => this.catchUp(),
    read: (selector) => this.#state.read(selector as (state: State) => unknown),
    nextChange: (signal) => this.#contact.during(this.#change.promise, signal),
  });

  follow<Answer>(selector: (state: State) => Answer, options?: FollowOptions): Follow<Answer> {
    return new Follow(this.#viewers, selector, options);
  }

  /** Returns the values that a new viewer has received so far. */
  collect<Answer>(selector: (state: State) => Answer): Answer[] {
    const values: Answer[] = [];
    void (async () => {
      for await (const value of this.follow(selector)) values.push(value);
    })();
    return values;
  }

  change(command: (state: State) => unknown): void {
    this.#state.run(command);
    this.#change.resolve();
    this.#change = Promise.withResolvers();
  }
}

Deno.test("viewers: a shared selector runs once per change, and each viewer gets its own copy of the value", async () => {
  const world = new ViewersFixture();
  let runs = 0;
  const selector = ({ seats }: State): number[] => (runs++, seats);
  const viewers = Array.from({ length: 300 }, () => world.collect(selector));
  await world.clock.advance(1);
  for (const command of [(state: State) => state.visits++, ({ seats }: State) => seats.push(7)]) {
    runs = 0;
    world.change(command);
    await world.clock.advance(1);
    assertEquals(runs, 1);
  }
  for (const values of viewers) assertEquals(values, [[], [7]]);
  assertEquals(new Set(viewers.flat()).size, 600);
});

Deno.test("viewers: the evaluation of selectors pauses so that timers can run, and a change during a pause reaches every viewer", async () => {
  const world = new ViewersFixture();
  let runs = 0;
  const shared = ({ visits }: State): number => visits;
  const slow = () => ({ visits }: State): number => (runs++, world.clock.stall(1), visits);
  const viewers = Array.from({ length: 400 }, (_, at) => world.collect(at < 40 ? slow() : shared));
  let turns = 0;
  for (; turns < 60; turns++) {
    runs = 0;
    if (turns < 20) world.change((state) => state.visits++);
    world.clock.advanceNow(0);
    await settle();
    assert(runs <= 4, `${runs} selectors of 1 ms ran without a pause`);
  }
  for (const values of viewers) {
    assertEquals(values.at(-1), 20);
    assertEquals(values, [...new Set(values)].sort((one, other) => one - other));
  }
});

slow.test("viewers: an ended viewer is released although the state does not change", async () => {
  setFlagsFromString("--expose-gc");
  const collectGarbage = runInNewContext("gc") as () => void;
  const world = new ViewersFixture();
  const { signal } = new AbortController();
  const staying = world.follow(({ visits }) => visits);
  await staying.next();
  async function visit(): Promise<WeakRef<object>> {
    const selector = ({ seats }: State): number[] => seats;
    const follow = world.follow(selector, { signal });
    await follow.next();
    const pending = follow.next();
    await settle();
    await follow.return();
    assertEquals((await pending).done, true);
    return new WeakRef(selector);
  }
  const selectors = [await visit(), await visit()];
  await settle();
  collectGarbage();
  assertEquals(selectors.map((selector) => selector.deref()), [undefined, undefined]);
  await staying.return();
  assertEquals([world.clock.pendingTimers, signal.aborted], [0, false]);
});

Deno.test("viewers: onStale does not hide an error that waiting cannot cure", async () => {
  const world = new ViewersFixture();
  world.catchUp = () => Promise.reject(new CallError("notDone", "forbidden", "no token"));
  await assertRejects(() => world.follow(() => 1, { onStale() {} }).next(), CallError, "no token");
});
