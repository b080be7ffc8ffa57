/** What the commands say about a store, or a backup, with a wrong value. */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { type Clerk, ClerkError, KvServer } from "../../../mod.ts";
import { flipBits, withoutValueChecks, WrittenStores } from "../../support/bit_flips.ts";
import { slow } from "../../support/slow.ts";
import { until } from "../../support/until.ts";
import { run, StoppedStore } from "./stopped_store.ts";

/** Runs a store in which the value of "a" has become invalid text, which takes more of the quota. */
async function withWrongValue({ dataDir }: StoppedStore, work: (server: KvServer, clerk: Clerk) => Promise<unknown>) {
  using _checks = withoutValueChecks();
  using stores = new WrittenStores("a");
  // Only the puts of 1 MB cause snapshots. One that came after the deletion of "a" would hold no wrong value.
  const limits = { quotaBytes: 2 ** 20, maxRaftState: 500_000 };
  await using server = await KvServer.start({ dataDir, listen: "none", ...limits, onEvent() {} });
  await using clerk = server.clerk();
  for (const key of "abcdef") await clerk.put(key, "заказ");
  flipBits(stores.first, "a", 0x80);
  await work(server, clerk);
}

slow.test("snapshot verify: its advice brings back the other keys of a backup with a wrong value", async () => {
  using store = new StoppedStore();
  using restored = new StoppedStore();
  const file = `${store.root}/backup`;
  await withWrongValue(store, (server) => server.saveBackup(file));
  const { code, notes } = await run(["snapshot", "verify", file]);
  assertEquals(code, 1);
  assertMatch(notes, /`balsa snapshot restore .* --data DIR` and then `balsa disk recover DIR --accept-loss`/);
  await restored.output("snapshot", "restore", file);
  assertMatch((await run(["disk", "recover", restored.dataDir, "--accept-loss"])).results, /WRONG: the value of "a"/);
  assertMatch((await run(["disk", "export", restored.dataDir, "--prefix", "b"])).results, /"заказ"/);
});

slow.test("disk export: warns that a wrong value may have displaced the last writes to a full store", async () => {
  using store = new StoppedStore();
  await withWrongValue(store, async (server, clerk) => {
    for (let round = 0; round < 6; round++) {
      const { lastApplied } = server.status();
      await clerk.put("large", "x".repeat(1e6));
      await until("a snapshot", () => server.service.node.status().snapshot.last.index > lastApplied);
    }
    for (let bytes = 2 ** 16; bytes >= 1; bytes /= 2) await clerk.append("b", "я".repeat(bytes)).catch(() => {});
    assertEquals((await assertRejects(() => clerk.append("b", "я"), ClerkError)).code, "storeFull");
    await clerk.delete("a");
  });
  const { code, notes } = await run(["disk", "export", store.dataDir]);
  assertMatch(notes, /UNVERIFIED: the latest writes while the store was full/);
  assertEquals(code, 1);
});
