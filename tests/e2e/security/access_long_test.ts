/**
 * Tests access tokens on a cluster of processes with TLS. The tokens are created and used through the operator's
 * commands.
 */
import { assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { Clerk, ClerkError, realPlatform, TokensClient } from "../../../mod.ts";
import { nodeCommandLine } from "../../../shell/process/node_settings.ts";
import { runProgram } from "../../../shell/program.ts";
import { TestCertificates } from "../../support/certificates.ts";
import { RecordedOutput } from "../../shell/fakes.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";

const certificates = await TestCertificates.make();
const tls = certificates.of("client");

Deno.test("access: over TLS, a call whose token lacks the required right gets a specific error, before and after a restart", async () => {
  await using nodes = ProcessCluster.start({ tls: certificates.of("node") });
  const balsa = async (token: string, ...words: string[]): Promise<{ code: number; result: string; note: string }> => {
    const output = new RecordedOutput();
    const flags = { servers: nodes.addresses.join(","), "tls-cert": tls.cert, "tls-key": tls.key, "tls-ca": tls.ca };
    const all = [...words, ...Object.entries({ ...flags, timeout: "30s" }).map((pair) => `--${pair.join("=")}`)];
    const variable = (name: string): string | undefined => name === "BALSA_TOKEN" ? token : undefined;
    const code = await runProgram(all, output, { variable, readFile: () => "" });
    return { code, result: output.results.join("\n"), note: output.notes.join("\n") };
  };
  const without = await balsa("", "token", "add", "ops");
  const advice = "it has no rights; add --read, --write or --admin, or several of them";
  assertEquals(without.note.split("\n")[0], `balsa: Cannot add the token "ops": ${advice}`);
  assertEquals((await balsa("", "token", "list")).result, "", "no token was added");
  const { result: ops } = await balsa("", "token", "add", "ops", "--admin");
  const { result: reader } = await balsa(ops, "token", "add", "reader", "--read", "--prefix", "public/");

  await using trusted = nodes.client();
  await trusted.put("public/color", "blue");
  await using clerk = new Clerk(nodes.addresses, { tls, token: reader });
  const refused = async (): Promise<void> => {
    const { code, message } = await assertRejects(() => clerk.put("public/color", "red"), ClerkError);
    assertEquals(code, "forbidden");
    assertEquals(message, 'Cannot put "public/color": the token reader lacks the right write');
    assertEquals(await clerk.get("public/color"), "blue");
  };
  await refused();
  for (const id of nodes.ids) await nodes.kill(id);
  for (const id of nodes.ids) nodes.start(id);
  await nodes.leader();
  await refused();

  const removal = await balsa(reader, "member", "remove", "n3");
  assertEquals([removal.code, removal.note], [1, "balsa: Cannot remove n3: the token reader lacks the right admin"]);
  assertEquals((await nodes.members()).length, 3);
  assertEquals((await balsa(ops, "token", "remove", "reader")).code, 0);
  await using tokens = new TokensClient(nodes.addresses, { ...realPlatform, tls: certificates.of("node") });
  assertEquals((await tokens.list()).map(({ name }) => name), ["ops"], "a node needs no token");
  assertStringIncludes((await balsa(reader, "get", "public/color")).note, "does not know the client's token");
  assertStringIncludes(
    (await balsa("", "get", "public/color")).note,
    "this cluster requires a token",
  );
});

Deno.test("access: the refusal of a token command says how to replace a lost token with a certificate", async () => {
  let certificate = {};
  const commandLine = (settings) => nodeCommandLine({ ...settings, ...certificate });
  await using nodes = ProcessCluster.start({ count: 1, commandLine });
  const addAdmin = async (name, ...flags) => {
    const output = new RecordedOutput();
    const words = ["token", "add", name, "--admin", `--servers=${nodes.addresses}`, "--timeout=30000ms", ...flags];
    const code = await runProgram(words, output, { variable: () => undefined, readFile: () => "" });
    return { code, result: output.results.join("\n"), note: output.notes.join("\n") };
  };
  const restart = async (settings) => {
    await nodes.kill("n1");
    certificate = settings;
    nodes.start("n1");
  };
  await addAdmin("lost");
  for (const flags of [[], [`--token=undone.${"0".repeat(64)}`]]) {
    const { code, note } = await addAdmin("ops", ...flags);
    assertEquals(code, 1);
    assertStringIncludes(note, "a node's certificate");
  }
  const node = certificates.of("node");
  await restart({ tls: node });
  const { result } = await addAdmin("ops", `--tls-cert=${node.cert}`, `--tls-key=${node.key}`, `--tls-ca=${node.ca}`);
  await restart({});
  assertEquals((await addAdmin("other", `--token=${result}`)).code, 0);
});
