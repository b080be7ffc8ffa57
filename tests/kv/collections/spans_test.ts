/** The queries of a collection go through the Clerk's core, which must give them spans too. */
import { assertEquals } from "@std/assert";
import { KvServer } from "../../../mod.ts";
import { red, usersOf } from "./shop.ts";

Deno.test("collections: a query has a span", async () => {
  const names: string[] = [];
  const startSpan = (_name: string, { attributes }) => {
    names.push(attributes["db.operation.name"]);
    return { setAttribute() {}, setStatus() {}, end() {} };
  };
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk({ tracer: { startSpan } });
  const users = usersOf(clerk);
  await users.insert({ email: "a", team: "red", n: 1 });
  names.length = 0;
  await users.list(red);
  assertEquals(names, ["records"]);
});
