/**
 * Tests hash tags on the command line, and with the servers and clients of an earlier release. In a store with hash
 * tags, only the part of a key between braces selects the key's shard.
 */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { KvServer, ShardController, ShardServer } from "../../../mod.ts";
import { runProgram } from "../../../shell/program.ts";
import { type Bundle, unpackBundle } from "../../releases/bundle.ts";
import { RecordedOutput } from "../../shell/fakes.ts";

Deno.test("a store with hash tags runs a transaction from the command line, and tells earlier releases to upgrade", async () => {
  await using cleanup = new AsyncDisposableStack();
  const directory = cleanup.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const earlier: Bundle = await import(await unpackBundle("0.1.0-late", directory));
  const listen = "127.0.0.1:0";
  const node = (id: string) => ({ id, listen, peers: { [id]: listen }, dataDir: `${directory}/${id}`, onEvent() {} });
  const clusterName = "shard-controller";
  await using controller = await KvServer.start({ ...node("c"), clusterName });
  await using group = await ShardServer.start({ ...node("a"), group: 1, controllers: [controller.address] });

  await using oldController = await earlier.KvServer.start({ ...node("old"), clusterName });
  await using operator = new ShardController([oldController.address], { hashTags: true });
  await assertRejects(() => operator.join({ 1: [group.address] }), Error, "the controller must use cluster version 7");

  const shards = async (...words: string[]): Promise<string> => {
    const output = new RecordedOutput();
    assertEquals(
      await runProgram(["shards", ...words, "--servers", controller.address], output),
      0,
      output.notes.join(),
    );
    return output.results.join("\n");
  };
  await shards("join", "1", group.address, "--hash-tags");
  assertStringIncludes(await shards("status"), "256 shards with hash tags");
  const then = [{ kind: "put", key: "{ada}/name", value: "Ada", ttlMs: 3_600_000 }, {
    kind: "increment",
    key: "n/{ada}",
  }];
  assertEquals(await shards("txn", JSON.stringify({ then })), "then");
  await shards("put", "{bob}", "Bob", "--ttl", "1h");
  const exported = (await shards("export")).split("\n").map((line) => JSON.parse(line));
  assertEquals(exported.map(({ key, ttlMs }) => [key, ttlMs > 0]), [["n/{ada}", false], ["{ada}/name", true], [
    "{bob}",
    true,
  ]]);

  // Imitate a `ShardClerk` of the earlier release, whose first call is this read from the controller.
  await using oldClerk = new earlier.Clerk([controller.address], { clusterName, sessions: false });
  await assertRejects(() => oldClerk.get("shards/latest"), Error, "uses hash tags");
});
