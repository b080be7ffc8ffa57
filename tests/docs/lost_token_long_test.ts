/** Follows "Replace a lost token" in `docs/security.md`, on a node that has neither a key nor a certificate yet. */
import { assertEquals, assertRejects } from "@std/assert";
import { rmSync } from "node:fs";
import { KvServer, realPlatform, TokensClient } from "../../mod.ts";
import { freeAddress } from "../support/free_ports.ts";
import { runScript } from "../support/script.ts";

const guide = Deno.readTextFileSync(new URL("../../docs/security.md", import.meta.url));
const commandsOf = (heading) => new RegExp(`### ${heading}\n[^]*?\`\`\`sh.*\n([^\`]+)`).exec(guide)[1];
const outdated = `export BALSA_TOKEN=undone.${"0".repeat(64)}`;

/** `rescue` creates the token "rescue" in a store whose admin token is lost, and returns output that contains it. */
async function assertReplaces(rescue) {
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

  const [token] = /rescue\.\w{64}/.exec(await rescue({ cwd, listen, run, withNode }));

  await withNode({}, async () => {
    await using tokens = new TokensClient([listen], { ...realPlatform, token });
    assertEquals((await tokens.list()).map(({ name }) => name), ["rescue"]);
  });
}

Deno.test("the guide replaces a lost admin token with the node key, and the new one works without it", () =>
  assertReplaces(async ({ cwd, run, withNode }) => {
    await run(commandsOf("Give the nodes a key"));
    const script = `${outdated}\n${commandsOf("Replace a lost token")}\necho $BALSA_TOKEN`;
    return await withNode({ nodeKey: `${cwd}/node.key` }, () => run(script));
  }));

Deno.test("a node's certificate replaces a lost admin token, and the new one works without TLS", () =>
  assertReplaces(async ({ cwd, listen, run, withNode }) => {
    await run(`balsa tls init --peers n1=${listen}`);
    const tls = { cert: `${cwd}/tls/n1.crt`, key: `${cwd}/tls/n1.key`, ca: `${cwd}/tls/ca.crt` };
    const certificate = "export BALSA_TLS_CERT=tls/n1.crt BALSA_TLS_KEY=tls/n1.key BALSA_TLS_CA=tls/ca.crt";
    return await withNode({ tls }, () => run(`${certificate}\nbalsa token add rescue --admin\nbalsa token remove ops`));
  }));
