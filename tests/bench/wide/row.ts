/**
 * A row of the part "wide": one piece of work, as Balsa and as its peer do it. Like all modules of the rows, this one
 * also runs on Node and Bun, and does no work when it is loaded.
 *
 * @module
 */
import { setTimeout } from "node:timers/promises";
import { measureAtOnce } from "../measure.ts";

/** Loads one system for about `seconds`, and returns the microseconds per item. */
export type Turn = (seconds: number) => Promise<number>;

/** Balsa's first, then the peer's. */
export type Both<Side> = readonly [balsa: Side, peer: Side];

/** A row's `open` starts and fills only what that row needs, so it also runs alone. */
export type Row = readonly [peer: string, open: (cleanup: AsyncDisposableStack) => Promise<Both<Turn>>];

/** Rows by name. They share a process and its servers. */
export type Group = Readonly<Record<string, Row>>;

/** Skips a row. The message names what is missing. */
export class Lacking extends Error {}

/** `at` counts the calls of a side. */
export type Call = (at: number) => unknown;

export interface Shape {
  readonly inFlight?: number;
  /** The keys, records or jobs that one call covers. */
  readonly items?: number;
}

/** The first turn only warms up, and lasts this many times as long as the others. */
const warmUpFactor = 2;

/** A turn that repeats `call` until its time is over. */
function repeating(call: Call, { inFlight = 1, items = 1 }: Shape): Turn {
  let at = 0;
  return async (seconds) => {
    const duration = at === 0 ? warmUpFactor * seconds : seconds;
    const { perSecond } = await measureAtOnce(inFlight, duration, (done) => {
      void Promise.resolve(call(at++)).then(done);
    });
    // SQLite's turns never yield, so an embedded node has timers to catch up on.
    await setTimeout(5);
    return 1e6 / perSecond / items;
  };
}

/** Turns that repeat a call. */
export function calls(balsa: Call, peer: Call, shape: Shape = {}): Both<Turn> {
  return [repeating(balsa, shape), repeating(peer, shape)];
}

/** Like {@link calls}, for two subjects with the same interface. */
export function same<Subject>(
  [balsa, peer]: Both<Subject>,
  call: (subject: Subject, at: number) => unknown,
  shape: Shape = {},
): Both<Turn> {
  return calls((at) => call(balsa, at), (at) => call(peer, at), shape);
}

/** A turn of a single call, however long that takes. `prepare` precedes it, and is not timed. */
export function single(items: number, call: Call, prepare?: Call): Turn {
  let turns = 0;
  return async () => {
    const at = turns++;
    await prepare?.(at);
    const startMs = performance.now();
    await call(at);
    return 1_000 * (performance.now() - startMs) / items;
  };
}

/** Returns a function that calls `make` the first time, and then repeats its result. */
export function lazy<Result>(make: () => Result): () => Result {
  let made: { result: Result } | undefined;
  return () => (made ??= { result: make() }).result;
}

export function times<Item>(count: number, itemAt: (at: number) => Item): Item[] {
  return Array.from({ length: count }, (_, at) => itemAt(at));
}

/** Makes `count` calls, `inFlight` at a time. */
export async function pool(count: number, inFlight: number, call: Call): Promise<void> {
  let next = 0;
  await Promise.all(times(inFlight, async () => {
    while (next < count) await call(next++);
  }));
}

/** Reads all items, and checks their number. */
export async function drain(items: AsyncIterable<unknown>, expected: number): Promise<void> {
  let count = 0;
  for await (const _ of items) count++;
  if (count !== expected) throw new Error(`Cannot go on: a scan has returned ${count} of ${expected} items`);
}

/** The value of most rows. */
export const text = "lorem ipsum ".repeat(20);

/** Visits the numbers below `count` in a scattered order. */
export const scatter = (at: number, count: number): number => at * 7_919 % count;

/** Keys sort as their numbers do. */
export const keyOf = (at: number, prefix = "k/"): string => prefix + `${at}`.padStart(8, "0");
