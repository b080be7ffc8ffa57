import { assertRejects } from "@std/assert";
import { MemoryPlatform, NotDoneError, replicate } from "../../../mod.ts";
import { until } from "../../support/until.ts";

Deno.test("replicate: a read without a majority says that the leader is missing", async () => {
  const platform = new MemoryPlatform();
  const peers = { n1: "127.0.0.1:1", n2: "127.0.0.1:2" };
  const program = { peers, platform, state: () => ({ count: 0 }), commands: {}, timeoutMs: 60_000, onEvent() {} };
  await using n1 = await replicate({ ...program, id: "n1", listen: peers.n1, dataDir: "n1" });
  {
    await using _n2 = await replicate({ ...program, id: "n2", listen: peers.n2, dataDir: "n2" });
    await n1.read(({ count }) => count);
  }
  await until("the loss of the leader", () => n1.status().leader === null);
  // The error's reason may be "timeout", if the deadline passes during an attempt. The message says "no leader" in that
  // case too.
  await assertRejects(() => n1.read(({ count }) => count, { timeoutMs: 50 }), NotDoneError, "no leader");
});
