/** `import` refuses what may be a `.env` file, and reads CSV. */
import { assertEquals } from "@std/assert";
import { join } from "node:path";
import { KvServer } from "../../../kv/mod.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { fakeContext } from "../fakes.ts";
import { slow } from "../../support/slow.ts";

/** Returns the exit code, whether the output names the format, and the stored keys. */
async function imported(name: string, text: string, flags = ""): Promise<unknown[]> {
  const directory = await Deno.makeTempDir();
  try {
    await using server = await KvServer.inMemory();
    await using clerk = server.clerk();
    await Deno.writeTextFile(join(directory, name), text);
    const { context, output } = fakeContext({ clerk });
    const code = await new LineRunner(context).run(`import '${join(directory, name)}' ${flags}`);
    const { entries } = await clerk.range();
    return [code, output.notes.join().includes("looks like a .env file"), ...entries.map(({ key }) => key)];
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

slow.test("import: refuses a .env file, and stores nothing", async () => {
  const files = [
    ["app.env", "HOSTS=a.example,b.example\nORIGINS=a,b\n"],
    ["settings", "PORT=80\nORIGINS=a,b\n"],
    ["settings", "\ufeff# hosts, and origins\r\n\r\nHOSTS = a,b\r\n"],
    ["settings", "export hosts=a,b"],
    ["settings", "# no comma\nPORT=80\n"],
    ["app.env", "hosts=a,b\n"],
    [".env.local", "hosts=a,b\n"],
    ["app.env.production", "hosts=a,b\n"],
    [".envrc", "hosts=a,b\n"],
    ["app.env", "SEPARATOR=,\nHOSTS=a,b\n"],
    ["app.env", "2FA_METHODS=sms,totp\n"],
  ] as const;
  for (const [name, text] of files) assertEquals(await imported(name, text), [1, true], text);
});

Deno.test("import: --format settles a file that may be CSV or a .env file", async () => {
  assertEquals(await imported("roles", "\nCN=alice,admin\n"), [1, true]);
  assertEquals(await imported("roles", "CN=alice;admin\n", "--format csv"), [0, false, "CN=alice"]);
});

Deno.test("import: reads CSV whose keys have an equals sign", async () => {
  assertEquals(await imported(".env.csv", "user=1,Ada\n"), [0, false, "user=1"]);
  assertEquals(await imported("roles.csv", "CN=alice,admin\n"), [0, false, "CN=alice"]);
  assertEquals(await imported("keys", "SEP=|\nID=1|x\n"), [0, false, "ID=1"]);
  assertEquals(await imported("keys", "QUI=,x\n"), [0, false, "QUI="]);
  assertEquals(await imported("app.env", "key,value\nID=1,x\n"), [0, false, "ID=1"]);
});
