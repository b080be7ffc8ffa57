/** Real processes without TLS: an upgrade from 0.16.0 with tokens, and the commands that the refusals advise. */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { Clerk, MembersClient, realPlatform, TokensClient } from "../../../mod.ts";
import { callsGranted } from "../../raft/members/shared/anonymous_caller.ts";
import { unpackBundle } from "../../releases/bundle.ts";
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

Deno.test("node key: a cluster with tokens upgrades from 0.16.0 under load, goes back, and then demands the proof", async () => {
  await using machines = new Machines("n1", "n2", "n3");
  const { ids, addresses, directory } = machines;
  const release = await unpackBundle(directory, "0.16.0");
  await Deno.writeTextFile(`${directory}/earlier.ts`, earlierNode(release));
  let env: Record<string, string> = {};
  const startEarlier = (id: string): void => {
    const [, BALSA_PEERS = ""] = machines.peersFlag(ids);
    const own = { BALSA_ID: id, BALSA_LISTEN: machines.peers[id]!, BALSA_DATA: machines.dataDir(id), BALSA_PEERS };
    machines.spawn(id, { args: [...denoRun, `${directory}/earlier.ts`], env: { ...own, ...env } });
  };
  const startNow = (id: string): void => machines.start(id, { env });
  ids.forEach(startEarlier);
  await using anyone = new TokensClient(addresses, { timeoutMs });
  const token = await anyone.add(ops);
  const strangerGets = () => callsGranted(realPlatform, addresses, { hello: { nodeId: "anybody" } });
  assert((await strangerGets()).includes("get"), "0.16.0 believes the claim");

  const { Clerk: EarlierClerk } = await import(release);
  await using earlierClerk: Clerk = new EarlierClerk(addresses, { token, timeoutMs });
  await using clerk = new Clerk(addresses, { token, timeoutMs });
  const counts: number[] = [];
  let isOver = false;
  const load = Promise.all([clerk, earlierClerk].map(async (client) => {
    while (!isOver) counts.push(await client.increment("count"));
  }));
  const untilProgress = (): Promise<unknown> => {
    const goal = counts.length + 20;
    return Promise.race([load, until("more writes", () => counts.length >= goal, { timeoutMs })]);
  };
  const deploy = async (start: (id: string) => void): Promise<void> => {
    for (const id of ids) {
      await machines.stop(id);
      start(id);
      await untilReady(machines, id);
      await untilProgress();
    }
  };
  try {
    await untilProgress();
    await machines.stop("n1");
    startNow("n1");
    const refusal = await machines.exited("n1");
    assertEquals(refusal.code, 2, refusal.log);
    assertStringIncludes(refusal.log, "`balsa node-key node.key`");
    startEarlier("n1");
    await untilReady(machines, "n1");

    env = await followKeyAdvice(guide, machines);
    for (const start of [startNow, startEarlier, startNow]) await deploy(start);
    const members = new MembersClient(addresses, { token, timeoutMs });
    assertEquals((await members.upgradeStatus()).clusterVersion, 11);
    assertEquals(await members.finishUpgrade(), 12);
    await untilProgress();
    assertEquals(await strangerGets(), []);
    await deploy(startNow);
    assertEquals(await strangerGets(), []);
  } finally {
    isOver = true;
    await load;
  }
  assertEquals(counts.toSorted((one, other) => one - other), counts.map((_, at) => at + 1));
  assertEquals(await clerk.get("count"), String(counts.length));
});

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
