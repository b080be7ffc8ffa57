/** On a terminal, Deno prompts for a missing permission, even if the program could do without it. */
import { assertEquals } from "@std/assert";
import { shellCommand, Terminal } from "../support/terminal.ts";

const program = `
  import { KvServer } from "${import.meta.resolve("../../mod.ts")}";
  await using server = await KvServer.start({ listen: "127.0.0.1:0", dataDir: "./data/first/node" });
  await using clerk = server.clerk();
  console.log("count " + await clerk.increment("count"));`;

Deno.test("with the documented permissions, a first start neither prompts nor logs", async () => {
  await using stack = new AsyncDisposableStack();
  const project = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  await Deno.writeTextFile(`${project}/main.js`, program);
  const run = [Deno.execPath(), "run", "--allow-net", "--allow-read=./data", "--allow-write=./data", "main.js"];
  await using terminal = new Terminal(shellCommand(["env", "-C", project, "-u", "DENO_NO_PROMPT", ...run]), project);
  await terminal.type("", /count 1|Allow\?/);
  assertEquals(terminal.shown.match(/Deno requests.*|.*founded.*/)?.[0], undefined);
});
