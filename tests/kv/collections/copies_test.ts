/** A bundler or a hot reload may load Balsa twice. A transaction must then write nothing by halves. */
import { assertEquals, assertMatch } from "@std/assert";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { fileURLToPath, pathToFileURL } from "node:url";
import { transact } from "../../../kv/collections/mod.ts";
import { inQueueWorld } from "../client/queue/world.ts";
import { emailsOf, errorOf, name, usersOf } from "./shop.ts";

/** Loads the files of collections again. The layers below them stay shared, because they know no transaction. */
async function importCopy(): Promise<typeof import("../../../kv/collections/mod.ts")> {
  const source = new URL("../../../kv/collections/", import.meta.url);
  using stack = new DisposableStack();
  const copy = stack.adopt(mkdtempSync(`${tmpdir()}/balsa-copy-`), (path) => rmSync(path, { recursive: true }));
  cpSync(fileURLToPath(source), copy, { recursive: true });
  for (const { name } of Deno.readDirSync(copy)) {
    const text = Deno.readTextFileSync(`${copy}/${name}`);
    Deno.writeTextFileSync(`${copy}/${name}`, text.replaceAll('from "../', `from "${source}../`));
  }
  return await import(pathToFileURL(`${copy}/mod.ts`).href);
}

Deno.test("collections: a call in the transaction of another copy is refused, with and without its tx", async () => {
  const copy = await importCopy();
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
