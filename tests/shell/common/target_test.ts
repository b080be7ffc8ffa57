import { assert, assertEquals, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { Flags } from "../../../shell/common/command.ts";
import { UsageError } from "../../../shell/common/failure.ts";
import { type ClusterTarget, readShellTarget, readTarget } from "../../../shell/common/target.ts";
import { fakeContext } from "../fakes.ts";

/** Looks for a local node that refuses this many connections before it listens. */
async function findAfter(refusals: number, flags: object, read = readTarget): Promise<ClusterTarget> {
  const connect = () => refusals-- > 0 ? Promise.reject(new Error("refused")) : Promise.resolve({ close() {} });
  using _connect = stub(Deno, "connect", connect as never);
  return await read(new Flags(flags), fakeContext().output, "127.0.0.1:1");
}

Deno.test("without --servers, a command waits for a local node only as long as --timeout allows", async () => {
  assertEquals((await findAfter(0, {})).servers, ["127.0.0.1:1"]);
  assertEquals((await findAfter(1, { timeout: "1m" })).servers, ["127.0.0.1:1"]);
  await assertRejects(() => findAfter(1, {}), UsageError, "nothing listens");
  await assertRejects(() => findAfter(3, { timeout: "1ms" }), UsageError, "nothing listens");
});

Deno.test("the wait for a local node counts towards a command's timeout, but not towards those in a shell", async () => {
  assertEquals((await findAfter(0, {})).timeoutMs, null);
  assertEquals((await findAfter(0, { timeout: "1m" })).timeoutMs, 60_000);
  const { timeoutMs } = await findAfter(1, { timeout: "1m" });
  assert(timeoutMs !== null && timeoutMs > 1 && timeoutMs < 60_000, `${timeoutMs}`);
  assertEquals((await findAfter(1, { timeout: "1m" }, readShellTarget)).timeoutMs, 60_000);
});
