/**
 * The keys with a TTL in the archived data of releases. `write.ts` wrote them with {@link writeTtls}.
 * The keys and TTLs here must never change, because tests compare the existing archives with them.
 *
 * @module
 */
import type { Clerk, ShardClerk } from "../../../mod.ts";

/** The unit of the stored TTLs. */
export const dayMs = 86_400_000;

const bulkKeys = Array.from({ length: 300 }, (_, i) => `bulk/{${i % 7}}/${i}`);

/** The keys that {@link writeTtls} leaves, with their TTLs in days; 0 for none. */
export const ttlDays: ReadonlyMap<string, number> = new Map([
  ...bulkKeys.map((key, i) => [key, i % 3] as const),
  ["{t}/cleared", 0],
  ["{t}/versioned", 3],
  ["{t}/renamed", 3650],
  ["{t}/counted", 5],
]);

/** Writes the keys, using each operation that sets a TTL, moves it to another key, or removes it. */
export async function writeTtls(clerk: Clerk | ShardClerk): Promise<void> {
  for (const [i, key] of bulkKeys.entries()) {
    await clerk.put(key, "v".repeat(100), i % 3 === 0 ? {} : { ttlMs: i % 3 * dayMs });
  }
  await clerk.put("{t}/cleared", "", { ttlMs: dayMs });
  await clerk.put("{t}/cleared", "");
  await clerk.putIfVersion("{t}/versioned", "", 0, { ttlMs: 3 * dayMs });
  await clerk.transaction({
    then: [
      { kind: "put", key: "{t}/source", value: "", ttlMs: 3650 * dayMs },
      { kind: "put", key: "{t}/counted", value: "1", ttlMs: 5 * dayMs },
      { kind: "increment", key: "{t}/counted", by: 1 },
    ],
  });
  await clerk.rename("{t}/source", "{t}/renamed");
  await clerk.put("{t}/expired", "", { ttlMs: 1 });
  for await (const { version } of clerk.follow("{t}/expired")) if (version === 0) break;
}
