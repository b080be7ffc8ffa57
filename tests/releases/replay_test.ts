/**
 * Tests that this code computes the same results, digests and snapshot bytes as earlier releases from the same logs.
 * Otherwise nodes would diverge during a rolling upgrade. `replay/` has the logs.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { comparedReleases } from "./releases.ts";
import { logsUpTo, type Recording, recordingOf, recordingsFile, replay } from "./replay/logs.ts";
import { currentMachines } from "./replay/machines.ts";
import { slow } from "../support/slow.ts";

/** Several releases share a log, which needs to run only once. */
const computed = new Map<string, Recording>();

for (const { name: release, clusterVersion } of comparedReleases) {
  const recorded: Record<string, Recording> = JSON.parse(await Deno.readTextFile(recordingsFile(release)));
  for (const log of logsUpTo(clusterVersion)) {
    slow.test(`replay: results, digests and snapshots equal those of ${release}: ${log.name}`, async () => {
      const recording = computed.get(log.name) ?? recordingOf(await replay(log, currentMachines));
      computed.set(log.name, recording);
      assertEquals(
        recording,
        recorded[log.name],
        `A node with this code would diverge from one of ${release}. Put the change behind a new cluster version. ` +
          `To find the entry, run: deno run -A tests/releases/replay/main.ts diff ${release} CHECKOUT`,
      );
    });
  }
}
