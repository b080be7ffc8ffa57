/** The programs of `docs/state_machine.md` that need more than pasting. */
import { DatabaseSync } from "node:sqlite";
import { assertEquals, assertStringIncludes } from "@std/assert";
import { avoidingDefaultPort } from "../support/default_port.ts";

const root = new URL("../../", import.meta.url);
const guide = Deno.readTextFileSync(new URL("docs/state_machine.md", root));
const [, program] = [...guide.matchAll(/^```ts\n(.*?)^```/gms)].find(([, code]) => code.includes("users.db"));

Deno.test("the guide's call of testMachine runs its first machine", async () => {
  const module = [
    `import { testMachine } from "${root}raft/testing/mod.ts";`,
    /^class Names .*?^\}/ms.exec(guide)[0],
    /^await testMachine.*/m.exec(guide)[0],
  ];
  await import(`data:application/typescript,${encodeURIComponent(module.join("\n"))}`);
});

Deno.test("the guide's program refuses or imports an existing database, even beside a log", async () => {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  const source = avoidingDefaultPort(program).replace("@balsa/balsa", `${root}mod.ts`);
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
