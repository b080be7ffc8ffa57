import { assertRejects, assertThrows } from "@std/assert";
import { collection, transact } from "../../../kv/collections/mod.ts";
import { ClerkError } from "../../../mod.ts";

Deno.test("collections: a first argument that is no client gets an error that says so", async () => {
  for (const wrong of [undefined, "users", { clock: {} }]) {
    assertThrows(() => collection(wrong, "users"), ClerkError, "give a Clerk or a ShardClerk");
    await assertRejects(() => transact(wrong, (_tx) => {}), ClerkError, "give a Clerk or a ShardClerk");
  }
});
