/** Values that the `balsa` process reads from its standard input. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { KvServer } from "../../kv/mod.ts";
import { configFlags } from "../support/deno_config.ts";

const root = new URL("../..", import.meta.url);

Deno.test("put and txn read standard input, and put rejects empty or oversized input", async () => {
  const dataDir = await Deno.makeTempDir();
  {
    await using server = await KvServer.start({
      id: "n1",
      listen: "127.0.0.1:0",
      peers: { n1: "127.0.0.1:0" },
      dataDir,
    });
    await using clerk = server.clerk();
    const config = await configFlags("shell");
    const put = async (input: Uint8Array, ...words: string[]): Promise<string> => {
      const process = new Deno.Command(Deno.execPath(), {
        args: ["run", "-qA", ...config, "shell/main.ts", ...words, "--servers", server.address],
        cwd: root,
        stdin: "piped",
        stdout: "piped",
        stderr: "piped",
      }).spawn();
      const writer = process.stdin.getWriter();
      await writer.write(input);
      await writer.close();
      const { code, stderr } = await process.output();
      return `${code} ${new TextDecoder().decode(stderr).split("\n")[0]}`;
    };
    assertEquals(await put(new TextEncoder().encode("grün\n"), "put", "text"), "0 ");
    assertEquals(await put(new Uint8Array([255, 0]), "put", "bytes", "-"), "0 ");
    assertStringIncludes(
      await put(new Uint8Array(), "put", "nothing"),
      "2 balsa: Missing argument: value; standard input is empty",
    );
    assertStringIncludes(await put(new Uint8Array(1024 * 1024 + 1), "put", "large"), "1 balsa: Cannot read the value");
    assertEquals([await clerk.get("text"), await clerk.getBytes("bytes")], ["grün\n", new Uint8Array([255, 0])]);
    assertEquals(await clerk.count(), 2);

    // Too long for an argument, and for a value.
    const then = Array.from({ length: 10_000 }, (_, at) => ({ kind: "put", key: `${at}`, value: "v".repeat(100) }));
    assertEquals(await put(new TextEncoder().encode(JSON.stringify({ then })), "txn", "-"), "0 ");
    assertEquals(await clerk.count(), 10_002);
  }
  await Deno.remove(dataDir, { recursive: true });
});
