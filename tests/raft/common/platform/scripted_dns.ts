/**
 * A DNS resolver for tests. The test supplies the result of each lookup.
 *
 * @module
 */
import { Resolver } from "../../../../raft/common/platform/resolver.ts";
import { ManualClock, settle } from "../../../support/manual_clock.ts";

/** A {@link Resolver} on a manual clock, with at most two lookups in flight. */
export class ScriptedDns {
  readonly clock = new ManualClock();
  /** The names of all lookups so far, in order. */
  readonly asked: string[] = [];
  readonly #pending = new Map<string, PromiseWithResolvers<readonly string[]>>();
  readonly resolver: Resolver = new Resolver({
    clock: this.clock,
    maxLookups: 2,
    lookup: (hostname) => {
      const answer = Promise.withResolvers<readonly string[]>();
      this.asked.push(hostname);
      this.#pending.set(hostname, answer);
      return answer.promise;
    },
  });

  /** Completes the latest lookup of a name. */
  async answer(hostname: string, ...ips: string[]): Promise<void> {
    await settle();
    this.#pending.get(hostname)?.resolve(ips);
    await settle();
  }

  /** Fails the latest lookup of a name with an error code of `getaddrinfo`. */
  async fail(hostname: string, code: string): Promise<void> {
    await settle();
    this.#pending.get(hostname)?.reject(Object.assign(new Error(`getaddrinfo ${code}`), { code }));
    await settle();
  }
}

/** Returns an object whose `result` is set when the promise settles: to the value, or to the error's message. */
export function track<Value>(promise: Promise<Value>): { result?: Value | string } {
  const tracked: { result?: Value | string } = {};
  promise.then((value) => tracked.result = value, (error) => tracked.result = error.message);
  return tracked;
}
