/** No call depends on the idempotency records of other calls. */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { ClerkError } from "../../../kv/client/errors.ts";
import { withApi } from "../http/client.ts";
import { palette, renderStatus } from "../../../shell/common/render.ts";
import { currentVersion } from "../../../raft/core/version.ts";

Deno.test("idempotency records survive a rolling upgrade, and then leave space for other writes", () =>
  withApi({ size: 3 }, async (_, cluster) => {
    await using clerk = cluster.client();
    const ids = ["n1", "n2", "n3"];
    for (const id of ids) {
      await clerk.increment("n", 1, { idempotencyKey: id });
      await cluster.stop(id);
      await cluster.start(id, { version: currentVersion + 1, upgradeAfterMs: 0, quotaBytes: 2 ** 20 });
    }
    await cluster.until("the upgrade", () => cluster.server("n1").status().quotaBytes === 2 ** 20);
    assertEquals(cluster.server("n1").service.node.clusterVersion, currentVersion + 1);
    const fill = async (): Promise<void> => {
      for (let n = 0; n < 100; n++) await clerk.update("k", () => "x".repeat(30_000), { idempotencyKey: `${n}` });
    };
    assertEquals((await assertRejects(fill, ClerkError, "idempotency records")).code, "storeFull");
    const [address = ""] = cluster.addresses;
    const report = { ...await clerk.status(address), kind: "up", address } as const;
    assertMatch(renderStatus([report], palette(false), 300), /% \(idempotency [78]\d\.\d %\)/);
    await clerk.put("other", "x".repeat(100_000));
    assertEquals(await Promise.all(ids.map((id) => clerk.increment("n", 1, { idempotencyKey: id }))), [1, 2, 3]);
  }));
