/** Nodes with little memory reject writes beyond their quota and keep running. */
import { assert, assertEquals } from "@std/assert";
import { ClerkError } from "../../../mod.ts";
import { nodeCommandLine } from "../../../shell/process/node_settings.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { until } from "../../support/until.ts";

Deno.test("with a 64 MB heap, puts beyond the quota are rejected, deletes free space, and no node crashes", async () => {
  await using nodes = ProcessCluster.start({
    commandLine: (settings) =>
      nodeCommandLine(settings).map((one) =>
        one.startsWith("--v8-flags=") ? "--v8-flags=--max-old-space-size=64" : one
      ),
  });
  await using clerk = nodes.client();
  const leader = nodes.peers[await nodes.leader()] ?? "";
  await until("a quota", async () => (await clerk.status(leader)).quotaBytes < 2 ** 26);
  const put = (serial: number): Promise<string> =>
    clerk.put(`key${serial}`, String(serial).padStart(500_000, "v"))
      .then(() => "done", (error) => error instanceof ClerkError ? error.code : String(error));
  let taken = 0;
  // Without the quota, these values would exhaust the heap.
  for (let serial = 0; serial < 250; serial++) {
    const outcome = await put(serial);
    if (outcome === "done") taken++;
    else assertEquals(outcome, "storeFull");
  }
  assert(taken > 20 && taken < 100, `${taken} values of 500,000 bytes`);
  assertEquals(await put(taken), "storeFull");
  assertEquals(await clerk.delete("key0"), true);
  assertEquals(await put(taken), "done");
  for (const address of nodes.addresses) {
    const { state, storeBytes, quotaBytes } = await clerk.status(address);
    assertEquals([state, storeBytes <= quotaBytes], ["running", true]);
  }
});
