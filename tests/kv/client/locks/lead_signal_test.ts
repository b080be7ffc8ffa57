/** The signal that `Election.lead` passes to its work. */
import { assertEquals } from "@std/assert";
import { testBothClerks } from "../both_clerks.ts";

testBothClerks("the signal of lead() follows the caller's after the work has returned", async (clerk) => {
  const caller = new AbortController();
  const signal = await clerk.election("e").lead(({ signal }) => signal, { signal: caller.signal });
  caller.abort("planned");
  assertEquals(signal.reason, "planned");
});
