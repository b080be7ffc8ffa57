import { assertEquals, assertRejects } from "@std/assert";
import { ClerkError, type ClerkErrorCode } from "../../kv/client/errors.ts";

/** Asserts that a call fails with a {@link ClerkError} that has this code and a message that contains `text`. */
export async function assertCode(promise: Promise<unknown>, code: ClerkErrorCode, text = ""): Promise<void> {
  const error = await assertRejects(() => promise, ClerkError, text);
  assertEquals(error.code, code, error.message);
}
