/** The blocks of the page on live lists are one program. */
import { assertEquals } from "@std/assert";
import { freePorts } from "../support/free_ports.ts";
import { slow } from "../support/slow.ts";
import { Subprocess } from "../support/subprocess.ts";
import { blocksOf } from "./guide_blocks.ts";

const root = new URL("../../", import.meta.url);

slow.test("docs/live.md: its program prints two results, and streams the matching issues", async () => {
  const [port] = freePorts(1);
  const blocks = blocksOf(Deno.readTextFileSync(new URL("docs/live.md", root)).replaceAll("\r\n", "\n"));
  const program = blocks.map(({ text }) => text).join("\n").replace("port: 8000", `port: ${port}`);
  const command = [Deno.execPath(), "eval", "--ext=ts", program];
  await using app = new Subprocess(command, { cwd: root, env: { NO_COLOR: "1" } });
  assertEquals([await app.line(), await app.line()], ["[]", '[ "Crash" ]'], app.printed);
  await app.prints("Listening on");

  const site = `http://127.0.0.1:${port}`;
  async function* titlesOf(label: string): AsyncGenerator<string[]> {
    const { body } = await fetch(`${site}/events?label=${label}`);
    for await (const text of body!.pipeThrough(new TextDecoderStream())) {
      for (const [, json] of text.matchAll(/^data: (.*)$/gm)) {
        yield JSON.parse(json!).records.map(({ title }: { title: string }) => title);
      }
    }
  }
  await using bugs = titlesOf("bug");
  await using ideas = titlesOf("idea");
  assertEquals([(await bugs.next()).value, (await ideas.next()).value], [["Crash"], []]);
  await (await fetch(site, { method: "POST", body: "Leak" })).json();
  assertEquals((await bugs.next()).value, ["Leak", "Crash"]);
});
