/**
 * Pastes the README and Getting started into an interactive zsh with default options, where npm 12 installs Deno.
 * Only the ports differ from the pages, and `task test` gets a single file.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { blocksOf, needsOwnTerminal } from "../../docs/guide_blocks.ts";
import { freePorts } from "../../support/free_ports.ts";
import { pathWithNpm12 } from "../../support/npm.ts";
import { testNeeding } from "../../support/requirements.ts";
import { shellCommand, Terminal } from "../../support/terminal.ts";

const root = new URL("../../../", import.meta.url);
const outputOf = (program, ...args) => execFileSync(program, args, { cwd: root, encoding: "utf8" }).trim();

/** zsh's prompt, with the last exit code, or Balsa's. */
const prompt = /(?:exit (\d+)|balsa)> $/;
/** Some commands download or build. */
const timeoutMs = 300_000;

/** A new user's home directory, with a clone. It shares this machine's caches and settings for the registries. */
function createUser(stack) {
  const home = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
  const clone = `${home}/balsa`;
  outputOf("sh", "-c", 'mkdir "$0" && git ls-files -z | xargs -0 cp --parents -t "$0"', clone);
  if (existsSync(`${homedir()}/.npmrc`)) Deno.symlinkSync(`${homedir()}/.npmrc`, `${home}/.npmrc`);
  const variables = [
    `HOME=${home}`,
    `PATH=${home}/npm/bin:${pathWithNpm12()}`,
    `DENO_DIR=${JSON.parse(outputOf(Deno.execPath(), "info", "--json")).denoDir}`,
    `npm_config_cache=${outputOf("npm", "config", "get", "cache")}`,
    `npm_config_prefix=${home}/npm`,
    "FORCE_COLOR=1",
    "PS1=exit %?> ",
  ];
  Deno.mkdirSync(`${home}/npm/lib`, { recursive: true });
  const command = shellCommand(["env", "-C", clone, "-u", "DENO_INSTALL_ROOT", ...variables, "zsh", "-f"]);
  return {
    clone,
    async openTerminal(firstLine) {
      const terminal = stack.use(new Terminal(`stty cols 200 rows 50; exec ${command}`, home));
      await terminal.type("", prompt);
      await run(terminal, firstLine);
      return terminal;
    },
  };
}

/** Pastes as a terminal does, and presses Enter. */
function paste(terminal, text, expected) {
  // zsh repeats its prompt when a background job ends, so only what follows the echo counts.
  const afterEcho = new RegExp(`${RegExp.escape(text.slice(0, 8))}[^]*(?:${expected.source})`);
  return terminal.type(`\x1b[200~${text.trim()}\x1b[201~\r`, afterEcho, timeoutMs);
}

/** Pastes commands, and checks that they succeed. If they open Balsa's prompt, types `input` there, and leaves it. */
async function run(terminal, commands, input = []) {
  const start = terminal.shown.length;
  let [, exitCode] = await paste(terminal, commands, prompt);
  if (exitCode === undefined) {
    for (const line of input) await terminal.type(`${line}\r`, /\nbalsa> $/);
    [, exitCode] = await terminal.type("\x04", /exit (\d+)> $/);
  }
  const shown = terminal.shown.slice(start);
  assertEquals(exitCode, "0", shown);
  return shown;
}

/** Runs the commands of a `console` block, and checks their output. */
async function runConsole(terminal, text) {
  for (const part of text.split(/^\$ /m).slice(1)) {
    const [command, ...lines] = part.trimEnd().split("\n");
    const shown = await run(terminal, command, part.match(/(?<=^balsa> ).*/gm) ?? []);
    for (const line of lines.filter((line) => !/^balsa> |…/.test(line))) assertStringIncludes(shown, line);
  }
}

/** Runs the manual's one command that installs Deno. */
function installDeno(terminal) {
  return run(terminal, /npm install [^`]+/.exec(Deno.readTextFileSync(new URL("docs/start.md", root)))[0]);
}

/** Returns a page with free ports, and the command that makes clients use the first. */
function readWithFreePorts(name) {
  const named = ["7001", "7002", "7003", "7011", "7012", "7013", "8001", "8002", "8003", "4507"];
  const ports = freePorts(named.length);
  const page = Deno.readTextFileSync(new URL(name, root))
    .replace(/task start$/gm, "$& --port 7001")
    .replace(/(?<=node(?:\.ts)?) --data/g, " --listen 127.0.0.1:7001$&")
    .replace(/task serve(?=`)/g, "$& 4507")
    .replace(/\b\d{4}\b/g, (port) => ports[named.indexOf(port)] ?? port);
  return { page, setup: `export BALSA_SERVERS=127.0.0.1:${ports[0]}` };
}

testNeeding("zsh", "Linux")("the README works when pasted into zsh", async () => {
  await using stack = new AsyncDisposableStack();
  const { clone, openTerminal } = createUser(stack);
  const { page, setup } = readWithFreePorts("README.md");
  const terminal = await openTerminal(setup);
  await installDeno(terminal);
  const servers = [];
  const serve = async (command) => {
    servers.push(await openTerminal(setup));
    await paste(servers.at(-1), command, /listening|Serving/);
  };
  for (const { language, isElsewhere, introduction, file, text } of blocksOf(page)) {
    // These add Balsa to a project; `installation_long_test.ts` runs them.
    if (isElsewhere && language !== "ts") continue;
    const [, server] = /run `([^`]*)` in another terminal/.exec(introduction) ?? [];
    if (server) await serve(server);
    if (language === "console") {
      await runConsole(terminal, text);
    } else if (language === "js") {
      Deno.writeTextFileSync(`${clone}/${file}`, text);
    } else if (language === "ts") {
      Deno.writeTextFileSync(`${clone}/${file}`, text);
      const [, command] = /`([^`]*deno run [^`]*)`/.exec(introduction);
      assertStringIncludes(await run(terminal, command), `${/console\.log.* \/\/ (.*)/.exec(text)[1]}\n`);
    } else if (needsOwnTerminal(introduction)) {
      await serve(text);
    } else if (text.includes("task start")) {
      const [, failover] = /type `(.*?)`/i.exec(page);
      assertStringIncludes(await run(terminal, text, ["put reader ada", failover]), "2 of 3 nodes are up");
    } else {
      await run(terminal, text.replace("task test", "$& tests/docs/tasks_test.ts"));
    }
  }
  for (const server of servers) await server.type("\x03", /exit \d+> /);
});

testNeeding("zsh", "Linux")("Getting started works when pasted into zsh, and its kill changes the leader", async () => {
  await using stack = new AsyncDisposableStack();
  const { clone, openTerminal } = createUser(stack);
  const { page, setup } = readWithFreePorts("docs/start.md");
  const terminal = await openTerminal(setup);
  assertMatch(await run(terminal, "npm --version"), /^12\./m);
  await installDeno(terminal);
  const blocks = blocksOf(page);
  const stop = blocks.pop();
  assert(stop.text.startsWith("kill "), stop.text);
  for (const { language, file, text } of blocks) {
    if (language === "console") await runConsole(terminal, text);
    else if (language === "ts") Deno.writeTextFileSync(`${clone}/${file}`, text);
    else await run(terminal, text);
  }
  assertMatch(await run(terminal, "balsa leader"), /^n[23] at /m);
  await run(terminal, `${stop.text}wait`);
});
