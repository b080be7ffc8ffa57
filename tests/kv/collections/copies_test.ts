/** A bundler or a hot reload may load Balsa twice. A transaction must then write nothing by halves. */
import { assertEquals, assertMatch } from "@std/assert";
import { transact } from "../../../kv/collections/mod.ts";
import { inQueueWorld } from "../client/queue/world.ts";
import { emailsOf, errorOf, name, usersOf } from "./shop.ts";
import { importCopy } from "../../support/second_copy.ts";

Deno.test("collections: a call in the transaction of another copy is refused, with and without its tx", async () => {
  // The layers below stay shared, because they know no transaction.
  const copy = await importCopy<typeof import("../../../kv/collections/mod.ts")>("kv/collections/");
  await inQueueWorld(async ({ clerk }) => {
    const users = usersOf(clerk);
    const refusals = [
      [(_tx) => users.insert({ email: "a" }), /without \{ tx \}/],
      [(_tx) => transact(clerk, (tx) => users.insert({ email: "a" }, { tx })), /without \{ tx \}/],
      [(tx) => users.insert({ email: "a" }, { tx }), /import transact and collection from one copy/],
      [(tx) => transact(clerk, (tx) => users.insert({ email: "a" }, { tx }), { tx }), /from one copy/],
    ] as const;
    for (const [body, pattern] of refusals) assertMatch((await errorOf(copy.transact(clerk, body))).message, pattern);
    await copy.transact(clerk, (tx) => copy.collection(clerk, name).insert({ email: "b" }, { tx }));
    assertEquals(emailsOf(await users.list()), ["b"]);
  });
});
