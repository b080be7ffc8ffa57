/** `putJson` checks its type argument. */
import { assertEquals } from "@std/assert";
import { step } from "../../../kv/mod.ts";

interface User {
  readonly name: string;
}

Deno.test("putJson: checks the value against its type argument", () => {
  // @ts-expect-error A User has a name.
  assertEquals(step.putJson<User>("users/1", {}), step.put("users/1", "{}"));
});
