/** Follows "Replace a lost token" in `docs/security.md`, on a node that has no key yet. */
import { assertEquals, assertRejects } from "@std/assert";
import { rmSync } from "node:fs";
import { KvServer, realPlatform, TokensClient } from "../../mod.ts";
import { freeAddress } from "../support/free_ports.ts";
import { runScript } from "../support/script.ts";

const guide = Deno.readTextFileSync(new URL("../../docs/security.md", import.meta.url));
const [, keyCommands] = /### Give the nodes a key\n[^]*?```sh.*\n([^`]+)/.exec(guide);
const [, commands] = /### Replace a lost token\n[^]*?```sh.*\n([^`]+)/.exec(guide);

Deno.test("the guide replaces a lost admin token, and the new one works without the key", async () => {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => rmSync(path, { recursive: true }));
  const listen = freeAddress();
  const run = (script) => runScript(`export BALSA_SERVERS=${listen} BALSA_TIMEOUT=60s\n${script}`, cwd);
  const withNode = async (options, use) => {
    await using _server = await KvServer.start({ dataDir: `${cwd}/data`, listen, ...options });
    return await use();
  };

  await withNode({}, async () => {
    await run("balsa token add ops --admin");
    await assertRejects(() => run("balsa token add rescue --admin"), Error, "requires a token");
  });

  await run(keyCommands);
  const nodeKey = `${cwd}/node.key`;
  const outdated = `export BALSA_TOKEN=undone.${"0".repeat(64)}`;
  const [token] = /rescue\.\w{64}/.exec(
    await withNode({ nodeKey }, () => run(`${outdated}\n${commands}\necho $BALSA_TOKEN`)),
  );

  await withNode({}, async () => {
    await using tokens = new TokensClient([listen], { ...realPlatform, token });
    assertEquals((await tokens.list()).map(({ name }) => name), ["rescue"]);
  });
});
