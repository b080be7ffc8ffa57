/**
 * Opens a handle, and ends it at a random moment: by its own method, by its signal, or by closing its Clerk. Its user
 * must then finish, with no error but the one that it asked for. The check of idle clients finds leaked handles.
 *
 * @module
 */
import { ClerkError, type ClerkErrorCode } from "../../../kv/client/errors.ts";
import type { WatchOptions, WatchTarget } from "../../../kv/client/watches/watch.ts";
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import { Violation } from "../checks/violation.ts";
import { lateCodes, tolerating } from "./calls.ts";
import type { AnyClerk, Store } from "./store.ts";
import { busyPrefix } from "./writers.ts";

interface Use {
  readonly clerk: AnyClerk;
  readonly random: SeededRandom;
  readonly signal: AbortSignal;
  /** Resolves when the user should close the handle. It may have been aborted by then, or its Clerk be closed. */
  readonly ended: Promise<void>;
}

interface HandleKind {
  readonly name: string;
  /** False for calls and generators, which cannot be closed while they wait. */
  readonly isClosable: boolean;
  /** The errors that the scenario's faults may cause, however the handle ends. */
  readonly codes: readonly ClerkErrorCode[];
  readonly use: (use: Use) => Promise<unknown>;
}

const key = "app/handle";
const leaseMs = 1_000;
const releaseOptions = { timeoutMs: 1_000 };

const kinds: readonly HandleKind[] = [
  {
    name: "watch",
    isClosable: true,
    codes: ["compacted"],
    use({ clerk, random, signal, ended }): Promise<unknown> {
      const target = random.pick<WatchTarget>([{ key }, { prefix: busyPrefix }]);
      const watch = clerk.watch(target, random.pick<WatchOptions>([{ signal }, { signal, snapshot: "first" }]));
      return Promise.all([Array.fromAsync(watch), ended.then(() => watch.return())]);
    },
  },
  {
    name: "mirror",
    isClosable: true,
    codes: [],
    async use({ clerk, signal, ended }): Promise<void> {
      await using _mirror = await clerk.mirror({ prefix: busyPrefix }, { signal });
      await ended;
    },
  },
  {
    name: "lock",
    isClosable: true,
    codes: lateCodes,
    async use({ clerk, signal, ended }): Promise<void> {
      const held = await clerk.lock(key, { leaseMs, signal });
      await ended;
      await held.release(releaseOptions);
    },
  },
  {
    name: "campaign",
    isClosable: true,
    codes: [...lateCodes, "lockLost", "storeFull"],
    async use({ clerk, signal, ended }): Promise<void> {
      const leadership = await clerk.election(key, { leaseMs }).campaign("value", { signal });
      await ended;
      await leadership.resign(releaseOptions);
    },
  },
  {
    name: "lease",
    isClosable: true,
    // A token with a prefix allows no leases.
    codes: [...lateCodes, "forbidden", "leaseLost", "unknownLease", "storeFull"],
    async use({ clerk, signal, ended }): Promise<void> {
      await using lease = await clerk.lease({ ttlMs: leaseMs });
      await clerk.put(key, "leased", { lease: lease.id, signal });
      await ended;
    },
  },
  {
    name: "follow",
    isClosable: false,
    codes: [],
    use: ({ clerk, signal }) => Array.fromAsync(clerk.follow(key, { signal })),
  },
  {
    name: "observer",
    isClosable: false,
    codes: [],
    use: ({ clerk, signal }) => Array.fromAsync(clerk.election(key).observe({ signal })),
  },
  {
    name: "scan",
    isClosable: false,
    codes: [],
    use: ({ clerk, signal }) => Array.fromAsync(clerk.scan({ prefix: busyPrefix, pageSize: 2, signal })),
  },
  {
    name: "update",
    isClosable: false,
    codes: ["unknown", "storeFull"],
    use: ({ clerk, signal }) => clerk.update(`${key}/updated`, (value) => value === "a" ? "b" : "a", { signal }),
  },
];

/** The ways to end a handle, and the errors that each causes. */
const endings = { close: [], abort: ["aborted"], closeClerk: ["closed"] } as const;

/** Uses one handle of `shared`, or of a new Clerk on the same machine. */
export async function useHandle(store: Store, machine: string, shared: AnyClerk, random: SeededRandom): Promise<void> {
  const { name, isClosable, codes, use } = random.pick(kinds);
  const ending = isClosable && random.chance(0.5) ? "close" : random.pick(["abort", "closeClerk"] as const);
  const clerk = ending === "closeClerk" ? store.clerk(machine) : shared;
  const abort = new AbortController();
  const ended = Promise.withResolvers<void>();
  const using = use({ clerk, random, signal: abort.signal, ended: ended.promise });
  const finished = store.spawn(
    tolerating([...codes, ...endings[ending]], using).catch((cause) => {
      if (!(cause instanceof ClerkError)) throw cause;
      throw new Violation("watch", `the ${name} (ended by ${ending}) threw ${cause.code}: ${cause.message}`, { cause });
    }),
  );
  const delayMs = random.pick([0, 2, 10, 1_000]) * random.next();
  if (delayMs > 0) await store.simulation.sleep(delayMs);
  store.note(`${machine} ends its ${name} by ${ending} after ${delayMs} ms`);
  store.counters.add("handle closed or aborted");
  if (ending === "abort") abort.abort();
  if (ending === "closeClerk") await clerk.close();
  ended.resolve();
  await finished;
}
