/**
 * The workloads of the matrix. Simulating a call costs more than simulating a byte, so they make few calls with large
 * keys or values.
 *
 * @module
 */
import type { Client, ClientName } from "./clients.ts";
import type { Load } from "./load.ts";

export interface Workload {
  /** The clients that have the calls; all by default. */
  readonly clients?: readonly ClientName[];
  /** The conditions under which it is within capacity; all by default. */
  readonly conditions?: readonly string[];
  /** The number of clients; 1 by default. */
  readonly count?: number;
  /** The width of a narrow link, in bytes per second: enough for the workload. 50,000 by default. */
  readonly narrow?: number;
  /** Whether it has a burst that takes seconds on a narrow link. It then runs only with the default timeout. */
  readonly isBulk?: true;
  readonly prepare?: (client: Client) => Promise<unknown>;
  /** Starts the concurrent activities. */
  readonly run: (load: Load) => Promise<unknown>[];
}

/** These keys exist at the start. They lie in different shards. */
export const keys = ["a", "b", "c", "d"];

const storeClients = ["Clerk", "ShardClerk", "HTTP"] as const;
const clerks = ["Clerk", "ShardClerk"] as const;
const keyOf = (n: number) => keys[n % keys.length]!;
/** Values differ in every byte, because `replicate()` sends only changes. */
const valueOf = (n: number, bytes: number) => String.fromCharCode(97 + n % 23).repeat(bytes);
const longKey = "k".repeat(1_000);
const times = <T>(count: number, call: (n: number) => Promise<T>) =>
  Promise.all(Array.from({ length: count }, (_, n) => call(n)));
const put = (load: Load, n: number, bytes: number, client = load.client) =>
  load.succeeds("put", client.put(keyOf(n), valueOf(n, bytes)));

async function expect<T>(call: T | Promise<T>, expected: T): Promise<void> {
  if (await call !== expected) throw new Error("wrong result");
}

/** Increments a counter without awaiting the calls. The results show the order of execution. */
async function unawaitedWrites(load: Load, client: Client): Promise<void> {
  const results: (number | undefined)[] = [];
  await load.every(200, async (n) => results[n] = await load.measure("increment", client.increment("counter")));
  load.reordered = results.filter((result = Infinity, n) => result < (results[n - 1] ?? 0)).length;
}

/** Writes a key, and measures the time from each acknowledgment until another client's watch has the value. */
function watchedWrites(load: Load, watcher: Client, key: string): Promise<void> {
  let seen = 0;
  let change = Promise.withResolvers<void>();
  void (async () => {
    for await (const value of watcher.watch(key)) {
      seen = Math.max(seen, Number(value) || 0);
      change.resolve();
      change = Promise.withResolvers();
    }
  })();
  async function delivery(value: number): Promise<void> {
    while (seen < value) await change.promise;
  }
  // A follower may learn of a commit only with the next heartbeat. This period meets every phase of the heartbeats.
  return load.loop(507, async (n) => {
    if (n < 2) return; // The watch starts meanwhile.
    const isDone = await load.succeeds("put", load.client.put(key, `${n}`));
    if (isDone) await load.measure("event", delivery(n));
  });
}

/** Schedules jobs, and measures the time from each acknowledgment until the effect runs. */
function jobs(load: Load): Promise<void> {
  const effects: PromiseWithResolvers<void>[] = [];
  load.cluster.onJob = (job) => effects[job]?.resolve();
  return load.every(250, async (n) => {
    const effect = effects[n] = Promise.withResolvers();
    const isDone = await load.succeeds("schedule", load.client.schedule(n));
    if (isDone) await load.measure("effect", effect.promise);
  });
}

export const workloads: Record<string, Workload> = {
  sequential: {
    run: (load) => [load.loop(250, (n) => put(load, n, 100).then(() => load.measure("get", load.client.get("a"))))],
  },
  pool: {
    narrow: 600_000,
    run: (load) => [times(32, (worker) => load.loop(400, (n) => put(load, worker + n, 8_000)))],
  },
  steady: { narrow: 1_200_000, run: (load) => [load.every(50, (n) => put(load, n, 40_000))] },
  import: {
    count: 2,
    narrow: 500_000,
    isBulk: true,
    run: (load) => [
      load.once(() => times(15, (n) => put(load, n, 100_000))),
      load.every(250, () => load.measure("get", load.client.get("missing"))),
      unawaitedWrites(load, load.clients[1]!),
    ],
  },
  mixed: {
    narrow: 1_000_000,
    prepare: (client) => client.put(longKey, "value"),
    run: (load) => [
      load.every(50, () => times(30, () => load.measure("get", expect(load.client.get(longKey), "value")))),
      load.every(1_000, () => load.measure("stale", load.client.get(longKey, "stale"))),
      load.every(500, (n) => put(load, n, 100)),
    ],
  },
  "large-values": {
    narrow: 160_000,
    isBulk: true,
    prepare: (client) => client.put("a", valueOf(0, 1_000_000)),
    run: (load) => [
      load.once(async () => {
        await load.measure("download", expect(load.client.get("a"), valueOf(0, 1_000_000)));
        await load.measure("upload", load.client.put("a", valueOf(1, 600_000)));
      }),
      load.every(500, () => put(load, 1, 100)),
    ],
  },
  "large-results": {
    count: 2,
    narrow: 2_000_000,
    isBulk: true,
    prepare: (client) => client.put("a", valueOf(0, 100_000)).then(() => client.take("a")),
    run: (load) => [
      load.once(() => times(60, () => load.measure("take", load.client.take("a")))),
      load.every(500, () => load.sleep(2).then(() => put(load, 1, 100, load.clients[1]))),
    ],
  },
  "many-clients": {
    count: 20,
    run: (load) =>
      load.clients.map((client, n) =>
        load.sleep(100 * n).then(() => load.every(2_000, () => put(load, n, 100, client)))
      ),
  },
  locks: {
    clients: storeClients,
    count: 2,
    run: (load) => [load.loop(1_000, () =>
      times(2, async (n) => {
        await load.sleep(10 * n);
        const release = await load.measure("lock", load.clients[n]!.lock("a"));
        await load.sleep(50);
        if (release) await load.measure("unlock", release());
      }))],
  },
  leases: {
    clients: clerks,
    run: (load) =>
      keys.map(async (key) => {
        const lease = await load.measure("grant", load.client.lease(key));
        await load.every(1_000, async () => {
          await load.measure("held", expect(lease?.isHeld, true));
          await load.measure("get", expect(load.client.get(key), "alive"));
        });
      }),
  },
  watches: {
    count: 4,
    run: (load) =>
      keys.map((key, n) => load.sleep(127 * n).then(() => watchedWrites(load, load.clients[1 + n % 3]!, key))),
  },
  ttls: {
    clients: storeClients,
    run: (load) => [load.every(500, async (n) => {
      const key = `session/${n}`;
      await load.measure("put", load.client.put(key, "value", { ttlMs: 500 }));
      await load.sleep(2_500);
      await load.measure("expired", expect(load.client.get(key), ""));
    })],
  },
  keyed: {
    run: (load) => [
      load.every(
        200,
        (n) => load.measure("put", load.client.put(keyOf(n), `${n}`, { idempotencyKey: `request-${n}` })),
      ),
    ],
  },
  jobs: { clients: ["connect"], run: (load) => [jobs(load)] },
  // A key sustains one update for each commit. This is about four fifths of that if a commit takes 150 ms.
  "busy-key": {
    clients: clerks,
    conditions: ["lan", "slow-disks", "distant", "narrow-client", "reset", "dead-follower"],
    run: (load) => [load.every(190, () => load.measure("update", load.client.update("a")))],
  },
  "update-burst": {
    clients: clerks,
    conditions: ["lan"],
    isBulk: true,
    run: (load) => [load.once(() => times(1_000, () => load.measure("update", load.client.update("a"))))],
  },
};
