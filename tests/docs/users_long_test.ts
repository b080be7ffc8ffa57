/** The SQLite program of `docs/state_machine.md`, beside a database from before Balsa. */
import { DatabaseSync } from "node:sqlite";
import { assertEquals, assertStringIncludes } from "@std/assert";
import { freeAddress } from "../support/free_ports.ts";

const root = new URL("../../", import.meta.url);
const guide = Deno.readTextFileSync(new URL("docs/state_machine.md", root));
const [, program] = [...guide.matchAll(/^```ts\n(.*?)^```/gms)].find(([, code]) => code.includes("users.db"));

Deno.test("the guide's program refuses or imports an existing database, even beside a log", async () => {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  const source = program.replace("@balsa/balsa", `${root}mod.ts`).replace("127.0.0.1:7014", freeAddress());
  Deno.writeTextFileSync(`${cwd}/users.ts`, source);
  const run = async (...words) => {
    const args = ["run", "-qA", "users.ts", ...words];
    const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, cwd }).output();
    return new TextDecoder().decode(success ? stdout : stderr);
  };
  assertEquals(await run("ann"), "ann\n");

  Deno.removeSync(`${cwd}/users.db`);
  const db = new DatabaseSync(`${cwd}/users.db`);
  db.exec("CREATE TABLE users (name TEXT); INSERT INTO users VALUES ('old')");
  db.close();
  assertStringIncludes(await run("bob"), "call `importState`");
  Deno.renameSync(`${cwd}/data`, `${cwd}/aside`);
  assertStringIncludes(await run("bob"), "call `importState`");
  assertEquals(await run("bob", "import"), "old, bob\n");
});
