/** Tests `balsa shards start` as a user runs it, together with the commands that reassign shards. */
import { assertEquals, assertMatch } from "@std/assert";
import { LocalShards } from "../../../shell/process/local_cluster.ts";
import { freePorts } from "../../support/free_ports.ts";

const decoder = new TextDecoder();

/** Returns the command `balsa shards WORDS…`. */
function shards(...words: readonly string[]): Deno.Command {
  const args = ["task", "--quiet", "shards", ...words];
  const cwd = new URL("../../../", import.meta.url);
  return new Deno.Command(Deno.execPath(), { args, cwd, stdin: "piped", stdout: "piped", stderr: "piped" });
}

async function outputOf(...words: readonly string[]): Promise<{ readonly code: number; readonly text: string }> {
  return await outputOn("", ...words);
}

/** Runs the command with `input` on standard input, and returns its exit code and output. */
async function outputOn(
  input: string,
  ...words: readonly string[]
): Promise<{ readonly code: number; readonly text: string }> {
  const child = shards(...words).spawn();
  const writer = child.stdin.getWriter();
  await writer.write(new TextEncoder().encode(input));
  await writer.close();
  const { code, stdout, stderr } = await child.output();
  return { code, text: decoder.decode(stdout) + decoder.decode(stderr) };
}

Deno.test("shards start: keys stay readable while groups leave and join", async () => {
  const dataDir = await Deno.makeTempDir({ prefix: "balsa-shards-test-" });
  try {
    const [port = 0] = freePorts(1);
    const words = [
      "start",
      "--data",
      dataDir,
      "--groups",
      "2",
      "--nodes",
      "1",
      "--shards",
      "6",
      "--port",
      String(port),
    ];
    const child = shards(...words).spawn();
    const input = child.stdin.getWriter();
    const lines = child.stdout.pipeThrough(new TextDecoderStream())[Symbol.asyncIterator]();
    const send = async (line: string): Promise<string> => {
      await input.write(new TextEncoder().encode(`${line}\n`));
      return (await lines.next()).value ?? "";
    };
    assertEquals((await send("append color blue\nget color")).trim(), "blue");
    const ports: unknown = JSON.parse(await Deno.readTextFile(`${dataDir}/ports.json`));
    const servers = `127.0.0.1:${Array.isArray(ports) ? ports[0] : 0}`;
    assertMatch((await outputOf("leave", "1", "--servers", servers)).text, /3 of 6 shards move to another group\n/);
    assertEquals((await send("append color -green\nget color")).trim(), "blue-green");
    const refused = await outputOf("leave", "1", "--servers", servers);
    assertEquals(refused, {
      code: 1,
      text: "balsa: Cannot use group 1: it is not in the current configuration; see: balsa shards status\n",
    });
    const status = await outputOf("status", "--servers", servers);
    assertMatch(status.text, /^configuration 2, 6 shards, 1 group\n/);
    assertMatch(status.text, /all shards are where they belong\n$/);
    await input.close();
    await child.stderr.cancel();
    assertEquals((await child.status).code, 0);
  } finally {
    await Deno.remove(dataDir, { recursive: true });
  }
});

Deno.test("shards: one-shot commands work as on an unsharded store, and a killed server is restarted", async () => {
  const dataDir = await Deno.makeTempDir({ prefix: "balsa-shards-calls-" });
  try {
    const [firstPort = 0] = freePorts(1);
    const lost: string[] = [];
    await using store = await LocalShards.start({
      dataDir,
      firstPort,
      groups: 2,
      nodes: 1,
      shardCount: 6,
      onLost: ({ settings }, reason = "") => void lost.push(settings.id + reason),
    });
    await store.join();
    const to = ["--servers", store.servers.join()];
    const silence = { code: 0, text: "" };
    const watching = outputOf("watch", ...to, "--prefix", "k", "--snapshot", "--limit", "4");
    assertEquals(await outputOf("put", ...to, "color", "-green"), silence);
    assertEquals(await outputOf("get", ...to, "color"), { code: 0, text: "-green\n" });
    const lines = ["k1", "k2", "k3"].map((key) => `{"key":"${key}","value":"v"}\n`).join("");
    assertEquals(await outputOn(lines, "import", ...to), { code: 0, text: "3 keys imported\n" });
    const exported = await outputOf("export", ...to, "--prefix", "k");
    assertEquals([exported.code, exported.text.split(/^/m).sort().join("")], [0, lines]);
    for (const children of store.groups.values()) for (const { pid } of children) Deno.kill(pid, "SIGKILL");
    // The command waits for the restarted servers, and may print a note about the wait after the result.
    assertMatch((await outputOf("scan", ...to, "--count")).text, /^4\n/);
    assertEquals(lost.sort(), ["g1-1", "g2-1"]);
    assertEquals(await outputOf("put", ...to, "k4", "v"), silence);
    const { code, text } = await watching;
    assertEquals(code, 0);
    assertMatch(text, /^snapshot\t\d+\n/);
  } finally {
    await Deno.remove(dataDir, { recursive: true });
  }
});
