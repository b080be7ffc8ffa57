/**
 * The generator (a function that makes random calls and checks their results) that lets keys with a TTL expire. All
 * other generators use TTLs that are longer than any run.
 *
 * @module
 */
import { Violation } from "../checks/violation.ts";
import { leadersOnly } from "./administration.ts";
import type { Client } from "./client.ts";
import { dayMs, expectSame } from "./model.ts";

/**
 * How many milliseconds too early a key may expire. The log's timestamps count whole milliseconds, so they are rounded.
 */
const roundingMs = 2;

/**
 * Gives four keys a short TTL, and overwrites two of them with no TTL or a long one. The two keys that keep the short
 * TTL must be deleted, but not early. The two overwritten keys must remain.
 */
export async function expiringKeys(client: Client): Promise<void> {
  const { clerk, model, random, world: { simulation, counters } } = client;
  await leadersOnly({ kind: "expireKeys", limit: 1 })(client);
  const prefix = `${client.prefix}${client.unique()}/`;
  const [cleared, extended, plain, appended] = [`${prefix}a`, `${prefix}b`, `${prefix}c`, `${prefix}d`];
  const ttlMs = random.pick([1, 150, 700]);
  const startMs = simulation.nowMs;
  await Promise.all([cleared, extended].map((key) => clerk.put(key, "old", { ttlMs })));
  await Promise.all([
    clerk.put(cleared, "new"),
    clerk.put(extended, "new", { ttlMs: dayMs }),
    clerk.put(plain, "", { ttlMs }),
    clerk.transaction({
      then: [{ kind: "put", key: appended, value: "", ttlMs }, { kind: "append", key: appended, value: "+" }],
    }),
  ]);
  for (;; await simulation.sleep(20)) {
    const keys = (await Array.fromAsync(clerk.scan({ prefix }))).map(({ key }) => key);
    expectSame(keys.slice(0, 2), [cleared, extended], "the list of keys that lost their short TTL", "lease");
    const elapsedMs = simulation.nowMs - startMs;
    if (keys.length < 4 && elapsedMs < ttlMs - roundingMs) {
      throw new Violation("lease", `a key with a TTL of ${ttlMs} ms was deleted within ${elapsedMs} ms`);
    }
    if (keys.length === 2) break;
  }
  counters.add("key expired");
  await clerk.deletePrefix(prefix);
  model.observe(await Array.fromAsync(clerk.scan({ prefix: client.prefix })), model.keys({ prefix: "" }));
}
