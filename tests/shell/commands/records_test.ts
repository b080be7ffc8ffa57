/** The shell's commands on the records of a collection. */
import { assertEquals } from "@std/assert";
import { collection } from "../../../kv/collections/mod.ts";
import { KvServer } from "../../../kv/mod.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { fakeContext } from "../fakes.ts";

Deno.test("get, put and watch work on records, and an edit is indexed", async () => {
  await using server = await KvServer.inMemory();
  await using clerk = server.clerk();
  const run = async (line: string): Promise<string[]> => {
    const { context, output } = fakeContext({ clerk });
    await new LineRunner(context).run(line);
    return [...output.results, ...output.raws].map((text) => String(text).trim());
  };
  const users = collection(clerk, "app/users", { indexes: { byTeam: ["team"] } });
  const idsIn = async (team: string) =>
    (await users.list({ index: "byTeam", equals: [team] })).records.map(({ id }) => id);
  await users.sync();
  const { index } = await clerk.keys();
  await users.insert({ id: "ada", team: "red" });
  const json = '{"id":"ada","team":"red"}';
  assertEquals(await run("get app/users/ada"), [json]);
  assertEquals(await run(`watch --prefix app/users/ --from ${index + 1} --limit 1`), [`put\tapp/users/ada\t${json}`]);

  await run(`put app/users/ada '{"team":"blue"}'`);
  assertEquals(await users.get("ada"), { id: "ada", team: "blue" });
  assertEquals([await idsIn("red"), await idsIn("blue")], [[], ["ada"]]);
});
