/**
 * Prints the hashes and the snapshots of a store, which must not depend on the runtime. Each runtime has its own CRC-32
 * and its own code for UTF-8.
 *
 * @module
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { firstVersions } from "../../kv/legacy/versions.ts";
import { overrideThresholds } from "../../raft/common/hooks/thresholds.ts";
import { variedStore } from "../kv/machine/varied_store.ts";
import { snapshotOf } from "../kv/snapshots.ts";
import type { Driver } from "../kv/state/collections/driver.ts";

function describe({ machine, store }: Driver): string {
  const checksum = createHash("sha256").update(snapshotOf(machine)).digest("hex");
  return [
    store.accounting.format.isCompact ? "compact" : "legacy",
    store.hash(),
    machine.digest(),
    store.bytes,
    checksum,
  ].join(" ");
}

for (const smallStoreKeys of [undefined, 0]) {
  using _layout = overrideThresholds((name) => name === "kvEntry.smallStoreKeys" ? smallStoreKeys : undefined);
  const switched = variedStore(firstVersions.isCompact - 1).restarted();
  switched.switchTo(firstVersions.isCompact);
  for (const driver of [variedStore(firstVersions.isCompact - 1), variedStore(firstVersions.isCompact), switched]) {
    assert.equal(describe(driver.restarted()), describe(driver));
    console.log(describe(driver));
  }
}
