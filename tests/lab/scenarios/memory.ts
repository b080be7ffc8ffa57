/**
 * The memory tests of lab 2 of MIT 6.5840 ("the course"): a server must not retain its replies, and may retain only a
 * little state per client.
 *
 * These tests differ from the course's in three ways. First, values are limited to 1 MiB here, so ten keys hold the data
 * that the course stores under one key. Second, in the many-clients tests each client opens a connection and closes it
 * when it is done. Closing the connection does not affect the result, because these tests measure the state that the
 * *server* retains per client. Third, their baseline includes a full watch history.
 *
 * @module
 */
import type { Clerk } from "../../../kv/mod.ts";
import { demand } from "../harness/world.ts";
import type { MemoryBench, MemoryCase } from "../memory/memory_case.ts";

const MiB = 1024 * 1024;

/** Ten keys, which hold 10 MiB in total when each has a value of `largeBytes`. */
const keys = Array.from({ length: 10 }, (_, at) => `k${at}`);

/** Returns a fresh string on each call, so that values cannot share memory. */
function text(bytes: number): string {
  return new TextDecoder().decode(new Uint8Array(bytes).map((_, at) => 97 + (at * 31 + bytes) % 26));
}

const largeBytes = MiB - 1;

async function getAll(clerk: Clerk, length: number): Promise<void> {
  for (const key of keys) {
    const got = await clerk.get(key);
    demand(got.length === length, `${key} has ${got.length} characters, expected ${length}`);
  }
}

async function putAll(clerk: Clerk, value: () => string): Promise<void> {
  for (const key of keys) await clerk.put(key, value());
}

/** Runs many clients, 64 at a time. Each client makes one call and disconnects. */
async function manyClients(
  bench: MemoryBench,
  sessions: boolean,
  call: (clerk: Clerk, number: number) => Promise<void>,
) {
  let next = 0;
  const work = async (): Promise<void> => {
    for (let number = next++; number < bench.clients; number = next++) {
      await using clerk = bench.clerk({ sessions });
      await call(clerk, number);
    }
  };
  await Promise.all(Array.from({ length: 64 }, work));
  return bench.clients;
}

/**
 * Fills the node's watch history, which the course's server does not have. It keeps the last 32 MiB of changes whoever
 * has made them, so it belongs to the baseline, and not to the memory for each client.
 */
async function fillWatchHistory(bench: MemoryBench): Promise<void> {
  await using clerk = bench.clerk();
  const value = text(1000);
  for (let round = 0; round < 50; round++) {
    await Promise.all(Array.from({ length: 1000 }, () => clerk.put("other", value)));
  }
}

const perClient = (bytes: number) => (clients: number): number => bytes * clients;
const atMost = (bytes: number) => (): number => bytes;

/** The memory tests, in the course's order. */
export const memoryCases: readonly MemoryCase[] = [
  {
    suite: "kvsrv",
    name: "TestMemGet2",
    limitBytes: atMost(10 * MiB),
    async run(bench) {
      await using first = bench.clerk();
      await using second = bench.clerk();
      await putAll(first, () => text(largeBytes));
      await getAll(first, largeBytes);
      await getAll(second, largeBytes);
      await putAll(first, () => "0");
      return 4 * keys.length;
    },
  },
  {
    suite: "kvsrv",
    name: "TestMemPut2",
    limitBytes: atMost(10 * MiB),
    async run(bench) {
      await using first = bench.clerk();
      await using second = bench.clerk();
      await putAll(first, () => text(largeBytes));
      await putAll(second, () => "");
      return 2 * keys.length;
    },
  },
  {
    suite: "kvsrv",
    name: "TestMemAppend2",
    limitBytes: atMost(30 * MiB),
    async run(bench) {
      await using first = bench.clerk();
      await using second = bench.clerk();
      const halves = keys.flatMap((key) => [`${key}a`, `${key}b`]);
      for (const clerk of [first, second]) {
        for (const key of halves) await clerk.append(key, text(largeBytes >>> 1));
      }
      return 2 * halves.length;
    },
  },
  {
    suite: "kvsrv",
    name: "TestMemPutManyClients",
    limitBytes: perClient(200),
    hasManyClients: true,
    prepare: fillWatchHistory,
    run: (bench) => manyClients(bench, true, (clerk) => clerk.put("k", text(1000))),
  },
  {
    suite: "kvsrv",
    name: "TestMemGetManyClients",
    limitBytes: perClient(10),
    hasManyClients: true,
    async prepare(bench) {
      await using clerk = bench.clerk();
      await clerk.put("k", text(1000));
    },
    run: (bench) =>
      manyClients(bench, true, async (clerk) => {
        demand((await clerk.get("k")).length === 1000, "the value has the wrong length");
      }),
  },
  {
    suite: "kvsrv",
    name: "TestMemManyAppends",
    limitBytes: atMost(3_000_000),
    async run(bench) {
      await using clerk = bench.clerk();
      const count = 1000;
      for (let call = 0; call < count; call++) await clerk.append("k", text(1000));
      demand((await clerk.get("k")).length === 1000 * count, "an append was lost or applied twice");
      return count + 1;
    },
  },
  {
    suite: "kvsrv1",
    name: "TestMemPutManyClientsReliable",
    limitBytes: perClient(200),
    hasManyClients: true,
    isDiskSmall: true,
    prepare: fillWatchHistory,
    async run(bench) {
      let version = 0;
      // Each client puts with the version that the previous client created.
      for (; version < bench.clients; version++) {
        await using clerk = bench.clerk({ sessions: false });
        const { kind } = await clerk.putIfVersion("k", text(1000), version);
        demand(kind === "ok", `put at version ${version} returned ${kind}`);
      }
      return version;
    },
  },
];
