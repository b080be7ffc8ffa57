/** Real processes without TLS: an upgrade from 0.16.0 with tokens, and the commands that the refusals advise. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { Clerk, MembersClient, realPlatform, TokensClient } from "../../../mod.ts";
import { callsGranted } from "../../raft/members/shared/anonymous_caller.ts";
import { needingHistory, sourcesOf } from "../../releases/history.ts";
import { balsa, Machines } from "../../support/machines.ts";
import { runScript } from "../../support/script.ts";
import { until } from "../../support/until.ts";
import { denoRun } from "./client_process.ts";

const timeoutMs = 60_000;
const ops = { name: "ops", read: true, write: true, admin: true, prefix: null };
const guide = Deno.readTextFileSync(new URL("../../../docs/upgrades.md", import.meta.url));

/** Runs the command that some advice gives to create a key. Returns the environment that it gives the nodes. */
async function followKeyAdvice(text: string, { directory }: Machines): Promise<Record<string, string>> {
  const [, command, variable, file] = /`(balsa node-key [^`]+)`[^`]*`(\w+)=([^`]+)`/.exec(text) ?? [];
  assert(command && variable, `No steps in: ${text}`);
  await runScript(command, directory);
  assertEquals(Deno.statSync(`${directory}/${file}`).mode! & 0o777, 0o600);
  return { [variable]: `${directory}/${file}` };
}

function untilReady(machines: Machines, id: string): Promise<void> {
  return until(`${id} to be ready`, async () => {
    const status = await machines.status(id);
    return status !== null && status.leader !== null && !status.notReady;
  }, { timeoutMs, details: () => machines.log(id) });
}

const earlierNode = (release: string): string => `
import { KvServer, nodeFromEnv } from "${release}";
const server = await KvServer.start(nodeFromEnv());
Deno.addSignalListener("SIGTERM", () => server.close().then(() => Deno.exit(0)));
`;

needingHistory("0.16.0").test(
  "node key: a cluster of 0.16.0 with tokens upgrades at once, and demands the proof",
  async () => {
    await using machines = new Machines("n1", "n2", "n3");
    const { ids, addresses, directory } = machines;
    const release = `${sourcesOf("0.16.0", directory)}/mod.ts`;
    await Deno.writeTextFile(`${directory}/earlier.ts`, earlierNode(release));
    const [, BALSA_PEERS = ""] = machines.peersFlag(ids);
    for (const id of ids) {
      const env = { BALSA_ID: id, BALSA_LISTEN: machines.peers[id]!, BALSA_DATA: machines.dataDir(id), BALSA_PEERS };
      machines.spawn(id, { args: [...denoRun, `${directory}/earlier.ts`], env });
    }
    const earlier: typeof import("../../../mod.ts") = await import(release);
    await using anyone = new earlier.TokensClient(addresses, { timeoutMs });
    const token = await anyone.add(ops);
    await using earlierClerk = new earlier.Clerk(addresses, { token, timeoutMs });
    await earlierClerk.put("key", "before");
    await until("n1 to have the token", async () => {
      await using reader = new earlier.Clerk([machines.peers.n1!]);
      return await reader.get("key", { consistency: "stale" }).then(() => false, ({ code }) => code === "forbidden");
    }, { timeoutMs });
    await machines.stop(...ids);

    machines.start("n1");
    const refusal = await machines.exited("n1");
    assertEquals(refusal.code, 2, refusal.log);
    assertStringIncludes(refusal.log, "`balsa node-key node.key`");

    const env = await followKeyAdvice(guide, machines);
    for (const id of ids) machines.start(id, { env });
    for (const id of ids) await untilReady(machines, id);
    await using clerk = new Clerk(addresses, { token, timeoutMs });
    assertEquals(await clerk.get("key"), "before");
    assertEquals(await callsGranted(realPlatform, addresses, { hello: { nodeId: "anybody" } }), []);
  },
);

Deno.test("node key: the refusals of token add and of a start advise what works", async () => {
  await using machines = new Machines("n1", "n2");
  const addToken = () =>
    machines.balsa("token", "add", "ops", "--admin", "--timeout", "60s", ...machines.serversFlag("n1"));
  for (const id of machines.ids) machines.start(id);
  const refused = await addToken();
  assertEquals([refused.code, refused.out], [1, ""], refused.err);
  const env = await followKeyAdvice(refused.err, machines);
  await machines.stop(...machines.ids);
  for (const id of machines.ids) machines.start(id, { env });
  const added = await addToken();
  assertEquals(added.code, 0, added.err);

  await machines.stop(...machines.ids);
  await Deno.remove(`${machines.directory}/node.key`);
  machines.start("n1");
  await followKeyAdvice((await machines.exited("n1")).log, machines);
  for (const id of machines.ids) machines.start(id, { env });
  await machines.balsaOk("token", "list", "--token", added.out, "--timeout", "60s", ...machines.serversFlag("n1"));
});

Deno.test("node key: the refusal of member add advises what works", async () => {
  await using machines = new Machines("n1", "n2");
  const [first = "", second = ""] = machines.addresses;
  const startBoth = async (env: Record<string, string>): Promise<void> => {
    machines.start("n1", { flags: machines.peersFlag(["n1"]), env });
    machines.start("n2", { flags: ["--join", first.replace("127.0.0.1", "localhost")], env });
    await machines.untilLogged("n2", /listens on/);
  };
  await startBoth({});
  await using anyone = new TokensClient([first], { timeoutMs });
  const members = new MembersClient([first], { token: await anyone.add(ops), timeoutMs });
  const { message } = await assertRejects(() => members.add("n2", second), Error, "node key");
  const env = await followKeyAdvice(message, machines);
  await machines.stop(...machines.ids);
  await startBoth(env);
  await members.add("n2", second);
});

for (const [command, flags] of [["", []], ["shards", ["--groups", "1", "--nodes", "1"]]] as const) {
  Deno.test(`node key: ${`${command} start`.trim()} creates one, and its prompt is no node`, async () => {
    await using machines = new Machines("n1");
    const port = machines.addresses[0]!.split(":")[1]!;
    const args = [
      ...balsa,
      ...command ? [command] : [],
      "start",
      ...flags,
      "--port",
      port,
      "--data",
      machines.directory,
    ];
    const shell = new Deno.Command(Deno.execPath(), { args, stdin: "piped", stdout: "piped", stderr: "piped" }).spawn();
    await ReadableStream.from(["put a 1\ntoken add ops --admin\nget a\n"]).pipeThrough(new TextEncoderStream()).pipeTo(
      shell.stdin,
    );
    const { stdout, stderr } = await shell.output();
    assertStringIncludes(new TextDecoder().decode(stdout), "ops.");
    assertStringIncludes(new TextDecoder().decode(stderr), "requires a token");
    assertEquals(Deno.statSync(`${machines.directory}/node.key`).mode! & 0o777, 0o600);
  });
}
