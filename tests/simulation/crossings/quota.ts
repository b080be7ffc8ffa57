/**
 * Fills the quota of the cluster or of group 1, or the share of it that idempotency records may use.
 *
 * @module
 */
import { acrossRecovery, tolerating } from "./calls.ts";
import { type AnyClerk, keyIn, quotaBytes, type Store } from "./store.ts";

const prefix = "app/filler/";

/** The space that is left for data if only the records are to be full, in bytes. */
const spareBytes = 8_000;

/** Writes until the store refuses. */
export async function fill({ plan, counters, simulation }: Store, clerk: AnyClerk): Promise<void> {
  const spare = keyIn(0, `${prefix}spare/`);
  await clerk.put(spare, ".".repeat(spareBytes));
  for (let bytes = quotaBytes / 2; bytes >= 1; bytes /= 2) {
    await tolerating(["storeFull"], clerk.put(keyIn(0, `${prefix}${bytes}/`), ".".repeat(bytes)));
  }
  if (plan.fills === "quota") return counters.add("quota filled");
  await clerk.delete(spare);
  for (;;) {
    const write = clerk.put(spare, "", { idempotencyKey: `filler ${simulation.nowMs}` });
    if (await tolerating(["storeFull"], write) === "storeFull") return counters.add("idempotency records filled");
  }
}

/** Deletes the data that {@link fill} wrote, which also makes space for records. */
export function free(clerk: AnyClerk): Promise<void> {
  return acrossRecovery(() => clerk.deletePrefix(prefix));
}
