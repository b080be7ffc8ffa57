import { assertEquals, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { Flags } from "../../../shell/common/command.ts";
import { UsageError } from "../../../shell/common/failure.ts";
import { findServers } from "../../../shell/common/target.ts";

/** Looks for a local node that refuses this many connections before it listens. */
async function findAfter(refusals: number, flags: object): Promise<readonly string[]> {
  const connect = () => refusals-- > 0 ? Promise.reject(new Error("refused")) : Promise.resolve({ close() {} });
  using _connect = stub(Deno, "connect", connect as never);
  return await findServers(new Flags(flags), "127.0.0.1:1");
}

Deno.test("without --servers, a command waits for a local node only as long as --timeout allows", async () => {
  assertEquals(await findAfter(0, {}), ["127.0.0.1:1"]);
  assertEquals(await findAfter(1, { timeout: "1m" }), ["127.0.0.1:1"]);
  await assertRejects(() => findAfter(1, {}), UsageError, "nothing listens");
  await assertRejects(() => findAfter(3, { timeout: "1ms" }), UsageError, "nothing listens");
});
