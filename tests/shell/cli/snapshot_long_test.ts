/** Tests `snapshot save` on nodes that start after it. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { KvServer, ShardClerk, ShardController, ShardServer } from "../../../mod.ts";
import { runProgram } from "../../../shell/program.ts";
import { freeAddress } from "../../support/free_ports.ts";
import { RecordedOutput } from "../fakes.ts";

for (const isSharded of [false, true]) {
  const command = isSharded ? "shards snapshot save" : "snapshot save";
  Deno.test(`${command}: waits for a starting node`, async () => {
    await using stack = new AsyncDisposableStack();
    const directory = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
    const node = (id: string) => {
      const listen = freeAddress();
      return { id, listen, peers: { [id]: listen }, dataDir: `${directory}/${id}`, onEvent() {} };
    };
    const first = node("n1");
    const group = { ...node("g1"), group: 1, controllers: [first.listen] };
    if (isSharded) {
      stack.use(await KvServer.start({ ...first, clusterName: "shard-controller" }));
      await using _server = await ShardServer.start(group);
      await stack.use(new ShardController([first.listen], { shardCount: 4 })).join({ 1: [group.listen] });
      await using clerk = new ShardClerk([first.listen]);
      await clerk.put("color", "blue");
    }

    const waiting = Promise.withResolvers<string>();
    const output = Object.assign(new RecordedOutput(), {
      isStderrTerminal: true,
      control(text: string): void {
        if (text.includes("Waiting for a server")) waiting.resolve("waiting");
      },
    });
    const exitCode = runProgram([...command.split(" "), `${directory}/backup`, "--servers", first.listen], output);
    assertEquals(await Promise.race([waiting.promise, exitCode]), "waiting");
    stack.use(isSharded ? await ShardServer.start(group) : await KvServer.start(first));
    assertEquals(await exitCode, 0, output.notes.join("\n"));
  });
}

Deno.test("snapshot save: does not wait for a node that refuses the connection", async () => {
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const listen = freeAddress();
  stack.use(
    await KvServer.start({ id: "n1", listen, peers: { n1: listen }, dataDir: `${directory}/n1`, onEvent() {} }),
  );
  const shown: string[] = [];
  const output = Object.assign(new RecordedOutput(), {
    isStderrTerminal: true,
    control: (text: string): void => void shown.push(text),
  });
  const words = ["snapshot", "save", `${directory}/backup`, "--servers", listen, "--cluster", "misspelt"];
  assertEquals(await runProgram(words, output), 1);
  assertStringIncludes(output.notes.join(), "misspelt");
  assertEquals(shown.filter((text) => text.includes("Waiting")), []);
});
