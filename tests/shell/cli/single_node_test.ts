/** Tests the commands that follow `balsa node --data DIR`. */
import { assertEquals, assertMatch } from "@std/assert";
import { KvServer } from "../../../mod.ts";
import { runProgram } from "../../../shell/program.ts";
import { slow } from "../../support/slow.ts";
import { RecordedOutput } from "../fakes.ts";

async function run(...words: string[]): Promise<string> {
  const output = new RecordedOutput();
  return `${await runProgram(words, output)} ${[...output.results, ...output.notes].join("\n")}`;
}

slow.test("snapshot restore: a single node needs only --data", async () => {
  await using stack = new AsyncDisposableStack();
  const root = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const start = async (name: string) => {
    const server = stack.use(await KvServer.start({ dataDir: `${root}/${name}`, listen: "127.0.0.1:0" }));
    return { address: server.address, clerk: stack.use(server.clerk()) };
  };
  const original = await start("original");
  await original.clerk.put("color", "blue");
  assertMatch(await run("snapshot", "save", `${root}/backup`, "--servers", original.address), /^0 /);
  const restore = ["snapshot", "restore", `${root}/backup`, "--data", `${root}/restored`];
  assertMatch(await run(...restore, "--id", "n2"), /^2 .*--peers is missing/);
  assertMatch(await run(...restore), /^0 /);
  assertEquals(await (await start("restored")).clerk.get("color"), "blue");
});

slow.test("jobs: on a store, it fails and points to balsa queue, which works there", async () => {
  await using stack = new AsyncDisposableStack();
  const dataDir = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const { address } = stack.use(await KvServer.start({ dataDir, listen: "127.0.0.1:0" }));
  for (const words of [[], ["cancel", "1"], ["retry", "1"], ["retry", "--all"]]) {
    assertMatch(
      await run("jobs", ...words, "--servers", address),
      /^1 .*, use balsa queue, as in: balsa queue counts NAME$/,
    );
  }
  assertMatch(await run("queue", "counts", "NAME", "--servers", address), /^0 waiting/);
  assertMatch(await run("state", "--servers", address), /^1 .*, use get, put and export$/);
});

Deno.test("node: the refusal of a public address has a whole command, and names no unknown flag", async () => {
  assertMatch(
    await run("node", "--data", "my data", "--listen", "0.0.0.0:7001", "--check"),
    /^2 (?!.*--tls ).*balsa node --data 'my data' --id n1 --listen 0.0.0.0:7001 --peers n1=HOST:7001 --tls-cert /,
  );
});
