/**
 * The first uses that the README promises: a node by one command, and each layer's example in an empty project that
 * imports `mod.ts` from a URL.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { freePorts } from "../../support/free_ports.ts";
import { RunningCommand } from "../../support/running_command.ts";
import { Subprocess } from "../../support/subprocess.ts";
import { until } from "../../support/until.ts";
import { serveSources } from "../../../tools/serve.ts";

const ids = ["n1", "n2", "n3"];
const root = new URL("../../../", import.meta.url);
const read = (page) => Deno.readTextFileSync(new URL(page, root));

function temporaryDirectory(stack) {
  return stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
}

async function balsa(words, input = "") {
  await using command = new RunningCommand(words);
  await new Blob([input]).stream().pipeTo(command.process.stdin);
  assertEquals(await command.exit(), 0, command.printed);
  return command.output;
}

/** Returns the JSON of a successful response, or else null. */
async function ask(port, path = "/", init = {}) {
  const response = await fetch(`http://127.0.0.1:${port}${path}`, init).catch(() => null);
  const text = await response?.text();
  return response?.ok ? JSON.parse(text) : null;
}

Deno.test("the README's commands run a node and a shell beside it", async () => {
  await using stack = new AsyncDisposableStack();
  const text = read("README.md").replace("./data/node", temporaryDirectory(stack));
  const section = text.slice(text.indexOf("## Run a node"));
  const [node, shell] = [...section.matchAll(/^(?:\$ )?deno (?:task )?(.*)/gm)].map(([, words]) => words.split(" "));
  // Tests run in parallel, so this one leaves the default port alone, and follows the node's advice.
  const command = [Deno.execPath(), ...node, "--listen", "127.0.0.1:0"];
  // An empty cache that may not be filled shows that the node needs no registry.
  const options = { cwd: root, env: { DENO_DIR: temporaryDirectory(stack) } };
  const running = stack.use(new Subprocess(command.toSpliced(2, 0, "--cached-only"), options));
  await running.prints("leaderChanged");
  const advice = /listening: .* run: balsa (.*)/.exec(running.printed)[1].split(" ");
  assertEquals(advice.slice(0, -2), shell);
  assertEquals(running.printed.match(/ (warn|error) /), null);
  assertEquals(await balsa(advice, "Put color blue\nAppend color -green\nGet color\n"), "blue-green\n");
});

Deno.test("the README's commands serve the clone, and import it from a URL in an empty directory", async () => {
  await using stack = new AsyncDisposableStack();
  const text = read("README.md");
  const section = text.slice(text.indexOf("## Import one of three layers"));
  const [serve, run] = [...section.matchAll(/\bdeno ([^`\n]*)/g)].map(([, words]) => words.split(" "));
  const [, program, shown] = /^```ts elsewhere\n(.*?\/\/ (\S+)\n)```/ms.exec(section);
  assertStringIncludes(read("tools/serve.ts"), `defaultPort = ${/127\.0\.0\.1:(\d+)/.exec(program)[1]};`);

  const server = stack.use(new Subprocess([Deno.execPath(), ...serve, "0"], { cwd: root }));
  // The task forwards SIGTERM to the server, which a SIGKILL would leave running.
  stack.defer(() => server.stop("SIGTERM"));
  const [url] = /http:\S+mod\.ts/.exec(await server.line());
  const cwd = temporaryDirectory(stack);
  await Deno.writeTextFile(`${cwd}/${run.at(-1)}`, program.replace(/http:\S+mod\.ts/, url));
  const reader = stack.use(
    new Subprocess([Deno.execPath(), ...run], { cwd, env: { DENO_DIR: `${cwd}/cache`, NO_COLOR: "1" } }),
  );
  assertEquals([await reader.exit(180_000), reader.output], [0, `${shown}\n`], reader.printed);

  const other = await fetch(new URL("README.md", url));
  assertEquals(other.status, 404, await other.text());
});

Deno.test("each layer's example runs as three processes from a URL, across kill -9", async (test) => {
  await using sources = serveSources();
  await using outer = new AsyncDisposableStack();
  const env = { DENO_DIR: temporaryDirectory(outer) };
  for (const page of ["docs/raft.md", "docs/state_machine.md", "docs/store.md"]) {
    await test.step(page, () => tryExample(page, `http://127.0.0.1:${sources.addr.port}/mod.ts`, env));
  }
});

async function tryExample(page, url, env) {
  await using stack = new AsyncDisposableStack();
  const cwd = temporaryDirectory(stack);
  const ports = Object.fromEntries(ids.map((id) => {
    const [raft, web, status] = freePorts(3);
    return [id, { raft, web, status }];
  }));
  const example = [...read(page).matchAll(/^```ts\n(.*?)^```/gms)].find(([, code]) => code.includes("Deno.args[0]"))[1]
    .replace(/\b([78])0\d(\d)\b/g, (_, kind, number) => ports[`n${number}`][kind === "7" ? "raft" : "web"])
    .replaceAll("@balsa/balsa", url)
    .replace(".start({", ".start({ http: Deno.args[2],");
  await Deno.writeTextFile(`${cwd}/main.ts`, example);

  const processes = new Map();
  const start = (id) => {
    const args = ["run", "-qA", "main.ts", id, `${ports[id].web}`, `127.0.0.1:${ports[id].status}`];
    processes.set(id, stack.use(new Deno.Command(Deno.execPath(), { args, cwd, env, stdout: "null" }).spawn()));
  };
  const kill = async (id) => {
    processes.get(id).kill("SIGKILL");
    await processes.get(id).status;
  };
  const written = [];
  // A write fails during an election, and may be applied twice if it is repeated. So the reads ignore duplicates.
  const write = async (id, body) => {
    await until(`a write to ${id}`, () => ask(ports[id].web, "/", { method: "POST", body }), { timeoutMs: 180_000 });
    written.push(body);
  };
  const assertComplete = async (id) => {
    let lines;
    await until(`a read from ${id}`, async () => lines = await ask(ports[id].web));
    assertEquals([...new Set(lines)], written, id);
  };

  ids.forEach(start);
  // The journal takes a snapshot after 100 lines.
  for (let line = 0; line < 105; line++) await write(ids[line % 3], `line ${line}`);
  assertMatch(await balsa(["member", "list", "--servers", `127.0.0.1:${ports.n1.raft}`]), /n1.*n2.*n3/s);
  let leader;
  await until("the status page to show three members and a leader", async () => {
    const up = (await ask(ports.n1.status, "/status.json"))?.members.filter(({ kind }) => kind === "up") ?? [];
    leader = up.find(({ status }) => status.role === "leader")?.id;
    return up.length === 3 && leader !== undefined;
  });

  await kill(leader);
  await write(ids.find((id) => id !== leader), "after the failover");
  start(leader);
  await assertComplete(leader);

  await Promise.all(ids.map(kill));
  ids.forEach(start);
  for (const id of ids) await assertComplete(id);
}
