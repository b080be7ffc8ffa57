/** A bundler or a hot reload may load Balsa twice. What one copy builds on a client must work with the other's. */
import { assertEquals, assertMatch, assertNotStrictEquals, assertThrows } from "@std/assert";
import { Clerk } from "../../../kv/client/mod.ts";
import { importCopy } from "../../support/second_copy.ts";
import { slow } from "../../support/slow.ts";
import { inQueueWorld } from "./queue/world.ts";

type Copy =
  & typeof import("../../../kv/client/mod.ts")
  & typeof import("../../../kv/adapters/mod.ts")
  & typeof import("../../../kv/collections/mod.ts")
  & typeof import("../../../kv/http/mod.ts");

let loading: Promise<Copy> | undefined;

for (const isSharded of [false, true]) {
  slow.test(`locks, adapters, collections and HTTP use a ${isSharded ? "Shard" : ""}Clerk of another copy`, async () => {
    const copy = await (loading ??= importCopy("kv/client/", "kv/adapters/", "kv/collections/", "kv/http/"));
    assertNotStrictEquals(copy.Clerk, Clerk);
    assertThrows(() => new copy.Lock({ clock: {} }, "a"), Error, "not a client");
    await inQueueWorld(async ({ clerk }) => {
      const held = await clerk.lock("a");
      const waiting = new copy.Lock(clerk, "a").acquire();
      await held.release();
      assertEquals(await (await waiting).release(), true);

      await using leadership = await new copy.Election(clerk, "b").campaign("ada");
      assertEquals(leadership.value, "ada");

      const cache = copy.keyvStore(clerk);
      await cache.set("color", "blue");
      assertEquals(await cache.get("color"), "blue");

      const users = copy.collection(clerk, "{q}/users", { unique: { email: ["email"] } });
      await copy.transact(clerk, (tx) => users.insert({ email: "a" }, { tx }));
      assertEquals((await users.list()).records.map(({ email }) => email), ["a"]);

      await clerk.put("color", "green");
      const response = copy.eventStream(clerk, { key: "color" }, new Request("http://localhost/"));
      let text = "";
      for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
        if ((text += chunk).includes("green")) break;
      }
      assertMatch(text, /green/);
    }, isSharded);
  });
}
