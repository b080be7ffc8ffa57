/** Drives the prompt of `deno task start` on a pseudo-terminal: pastes, control keys and the suggested failover. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { shellCommand, Terminal } from "../../support/terminal.ts";

/** Below the blocks of `freePorts`, because the pages' ports would lie in other tests' blocks. Busy ports are skipped. */
const firstPort = 4101;
const ok = /ok\nbalsa> $/;
const up = "\x1b[A";

async function read(url: string): Promise<string> {
  const response = await fetch(url);
  const text = await response.text();
  assertEquals(response.status, 200, url);
  return text;
}

Deno.test("the prompt of deno task start", { ignore: Deno.build.os !== "linux" }, async (test) => {
  const directory = await Deno.makeTempDir();
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => Deno.remove(directory, { recursive: true }));
  const start = shellCommand([Deno.execPath(), "task", "start", "--data", directory, "--port", `${firstPort}`]);
  await using terminal = new Terminal(`stty cols 80 rows 24 && exec ${start}`, directory);
  await terminal.type("", /balsa> $/);
  const greeting = terminal.shown;
  assertStringIncludes(greeting, "deno task shell --servers");
  const [statusPage = "", api = ""] = greeting.match(/(?<=(?:page|browser): )http\S+/g) ?? [];
  const stored = (key: string): Promise<string> => read(`${api}/v1/kv/${key}`);

  await test.step("a second shell names its servers", async () => {
    const servers = /(?<=shell --servers )[\d.:,]*\d/.exec(greeting)?.[0] ?? "";
    const command = shellCommand([Deno.execPath(), "task", "shell", "--servers", servers]);
    await using second = new Terminal(`stty cols 80 rows 24 && exec ${command}`, directory);
    await second.type("", /balsa> $/);
    assertStringIncludes(second.shown, `Servers: ${servers.replaceAll(",", ", ")}\n`);
    assertEquals(await second.exit(), 0);
  });

  await test.step("quoted lines are a value, and Up recalls all of it", async () => {
    await terminal.type("put cache warm\r", ok);
    await terminal.type('append runbook "Reset:\r\ndel cache\r\r', /\.\.\.> $/);
    await terminal.type("\t", /\t$/);
    await terminal.type('wait\u2028\n👍"\r', ok);
    await terminal.type(`${up}\r`, ok);
    assertEquals(await stored("runbook"), "Reset:\ndel cache\n\n\twait\u2028\n👍".repeat(2));
    assertEquals(await stored("cache"), "warm");
  });

  await test.step("nothing runs between misplaced quotes, until they close or Ctrl-C is pressed", async () => {
    await terminal.type('put cache MOTD="Reset:\rdel cache\r', /del cache\n +\.\.\.> $/);
    await terminal.type('wait"\r', /does not start a quoted value[^]*balsa> $/);
    await terminal.type('put cache “Reset:\rdel cache\r\x03put size 12"\r', ok);
    assertEquals([await stored("cache"), await stored("size")], ["warm", '12"']);
  });

  await test.step("the markers of a bracketed paste are ignored", async () => {
    await terminal.type("put pasted \x1b[200~~/blue\x1b[201~~\r", ok);
    assertEquals(await stored("pasted"), "~/blue~");
  });

  await test.step("Ctrl-Z is ignored, Tab completes, and Ctrl-R searches", async () => {
    await terminal.type("\x1aGe\t", /Get $/);
    await terminal.type("cache\r", /warm\nbalsa> $/);
    await terminal.type("\x12warm\r", ok);
  });

  await test.step("after Ctrl-C, Up starts from the newest command again", async () => {
    await terminal.type("append order 1\r", ok);
    await terminal.type("append order 2\r", ok);
    await terminal.type(`${up}\x03${up}\r`, ok);
    assertEquals(await stored("order"), "122");
  });

  await test.step("a long paste arrives whole", async () => {
    const value = "0123\t56789".repeat(10_000);
    await terminal.type(`put long "${value}"\r`, ok);
    assertEquals(await stored("long"), value);
  });

  await test.step("editing a paste of three rows redraws it from its first row", async () => {
    await terminal.type(`put wide ${"x".repeat(200)}y`, /y$/);
    const pasteEnd = terminal.raw.length;
    await terminal.type("\x7f\r", ok);
    const twoRowsUp = "\x1b[2A";
    assertStringIncludes(terminal.raw.slice(pasteEnd), twoRowsUp);
  });

  await test.step("Ctrl-C counts the commands that it drops", async () => {
    await terminal.type("watch cache\rdel cache\rdel cache\r\x03", /2 queued commands were not run[^]*balsa> $/);
    assertEquals(await stored("cache"), "warm");
  });

  await test.step("the suggested failover leaves the suggested pages up", async () => {
    const commands = /To see a failover: (.*)/.exec(greeting)?.[1]?.split(", ") ?? [];
    assertEquals(commands.length, 4);
    for (const command of commands) {
      await terminal.type(`${command}\r`, /\nbalsa> $/);
      await read(statusPage);
      await read(api);
    }
  });

  await test.step("stopping the pages' node prints pages that answer", async () => {
    const [, page = "", browser = ""] = await terminal.type("stop n1\r", /page: (.*)\n.*: (.*)[^]*balsa> $/) ?? [];
    await read(page);
    await read(browser);
  });

  await test.step("Ctrl-D finishes the queue, and reports an open quote", async () => {
    assertEquals(await terminal.exit(`${"append marks x\r".repeat(20)}get marks\rput a "b\rdel cache\r\x04`), 0);
    assertMatch(terminal.shown, /\nx{20}\n+Not run, because its quote is never closed: put a "b\n/);
  });
});
