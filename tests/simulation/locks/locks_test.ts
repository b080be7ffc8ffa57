import { assertEquals } from "@std/assert";
import { slow } from "../../support/slow.ts";
import { runLocks } from "./locks.ts";

// In these runs, the only upgraded node misses a grant, and then gets it in a snapshot.
for (const seed of [107432605, 107432610]) {
  slow.test(`locks: the checker sees a grant that only nodes of 0.15.0 apply, with seed ${seed}`, async () => {
    assertEquals((await runLocks(seed)).violation, null);
  });
}
