/** The errors of `Election.observe`. */
import { assertRejects } from "@std/assert";
import { ClerkError } from "../../../../kv/mod.ts";
import { testBothClerks } from "../both_clerks.ts";

testBothClerks("an observer rejects if its read is refused, instead of polling on", async (clerk) => {
  const lockState = clerk.lockState;
  clerk.lockState = () => {
    clerk.lockState = lockState;
    return Promise.reject(new ClerkError("forbidden", "planned"));
  };
  await assertRejects(() => clerk.election("e").observe().next(), ClerkError, "planned");
});
