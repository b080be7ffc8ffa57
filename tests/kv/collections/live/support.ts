/** What the tests of live queries share. */
import type { LiveQuery } from "../../../../kv/collections/mod.ts";
import type { KeyCalls, Watch } from "../../../../mod.ts";
import type { World } from "../../client/queue/world.ts";

/** Returns a user of the team "red", whose id and order follow from `n`. */
export const user = (n: number, team = "red"): { id: string; email: string; team: string; n: number } => ({
  id: `u${n}`,
  email: `${n}`,
  team,
  n,
});

/** Returns the ids of the next result. */
export async function nextIds(live: LiveQuery<{ id: string }>): Promise<string[] | undefined> {
  return (await live.next()).value?.records.map(({ id }) => id);
}

/** Returns a list that collects the ids of each result, and the code of an error. */
export function resultsOf(live: LiveQuery<{ id: string }>): string[] {
  const results: string[] = [];
  (async () => {
    for await (const { records } of live) results.push(records.map(({ id }) => id).join());
  })().catch(({ code }) => results.push(code));
  return results;
}

/** The watches of a Clerk. A test can hold their events back, or fail them. */
export class Watches {
  opened = 0;
  readonly open = new Set<Watch>();
  #held: PromiseWithResolvers<void> | null = null;

  constructor(clerk: KeyCalls) {
    const create = clerk.watch.bind(clerk);
    clerk.watch = (target, options) => this.#track(create(target, options));
  }

  hold(): void {
    this.#held = Promise.withResolvers();
  }

  /** With an error, the held watch fails instead. */
  release(error?: Error): void {
    if (error === undefined) this.#held?.resolve();
    else this.#held?.reject(error);
    this.#held = null;
  }

  #track(watch: Watch): Watch {
    this.opened++;
    this.open.add(watch);
    const [next, close] = [watch.next.bind(watch), watch.return.bind(watch)];
    watch.next = () => next().finally(() => this.#held?.promise);
    watch.return = () => {
      this.open.delete(watch);
      return close();
    };
    return watch;
  }
}

/** Lets all that is in flight arrive. */
export const settle = ({ simulation }: World): Promise<void> => simulation.sleep(500);
