import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { createNodeKey } from "../../../shell/process/node_key_file.ts";

Deno.test("node key file: an empty file gets a key, a key is kept, and a directory is refused", async () => {
  await using stack = new AsyncDisposableStack();
  const directory = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  const path = `${directory}/node.key`;
  await Deno.writeTextFile(path, "");
  assertEquals(await createNodeKey(path), true);
  const key = await Deno.readTextFile(path);
  assertMatch(key, /^[0-9a-f]{64}\n$/);
  assertEquals([await createNodeKey(path), await Deno.readTextFile(path)], [false, key]);
  await assertRejects(() => createNodeKey(directory), Error, "it is not a file");
});
