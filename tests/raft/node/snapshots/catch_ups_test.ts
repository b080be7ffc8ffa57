import { assertEquals } from "@std/assert";
import { CatchUps } from "../../../../raft/node/snapshots/catch_ups.ts";
import { settle } from "../../../support/manual_clock.ts";
import { contextWith } from "../support/context.ts";

Deno.test("catch-ups: stop waits for the storage, so that it is not closed during a call", async () => {
  const pinning = Promise.withResolvers<void>();
  const catchUps = new CatchUps(contextWith({ storage: { pin: () => pinning.promise } }), () => false);
  catchUps.update();
  let isStopped = false;
  const stopping = catchUps.stop().then(() => isStopped = true);
  await settle();
  assertEquals(isStopped, false);
  pinning.resolve();
  await stopping;
});
