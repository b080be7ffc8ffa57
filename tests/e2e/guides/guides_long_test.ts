/**
 * Pastes each guide, block by block and in order, into a shell. All guides share one fresh clone, in the order of the
 * README, so each meets the files and data that the earlier ones left.
 *
 * - The line before a program gives the program's file name in backticks. If no later block runs the program, the test
 *   runs it immediately.
 * - A line that ends with `&` runs in the background, and so does a block whose introduction ends with "in another
 *   terminal:". The next block waits until the ports on that line, and those that the introduction says it serves,
 *   accept connections.
 * - In a `console` block, a line that starts with `$` is a command, and a line that starts with `balsa>` is input to
 *   the preceding command. All other lines must appear in the output, ignoring numbers and spacing. Lines with an
 *   address, a time or "…" may differ.
 * - In the guides of `guidesWithOutput`, a program must print exactly the comments after its `console.log` calls.
 * - In `exactGuides`, each `console` block must print exactly its lines, in order. A line "…" stands for progress, and
 *   the last entry of a member may differ.
 * - A block marked `elsewhere` is skipped, because it needs several machines or would modify this machine.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import { blocksOf, needsOwnTerminal } from "../../docs/guide_blocks.ts";
import { avoidingDefaultPort } from "../../support/default_port.ts";
import { freePorts } from "../../support/free_ports.ts";
import { configFlags } from "../../support/deno_config.ts";

const root = fileURLToPath(new URL("../../../", import.meta.url));

/** Deno's cache. The guides get their own HOME, but share the cache, so that they download and compile nothing again. */
const { denoDir } = JSON.parse((await run(Deno.execPath(), ["info", "--quiet", "--json"], root)).text);

/** A port keeps its replacement in all guides, because data directories record addresses. */
const ports = new Map<string, number>();

/** Replaces each port in a guide with an unused port. */
function withFreePorts(guide: string): string {
  const pattern = /(?<![\d.])(?:70|80|45)\d\d(?!\d)/g;
  const named = [...new Set(guide.match(pattern) ?? [])].filter((port) => !ports.has(port)).sort();
  for (const [at, port] of freePorts(named.length).entries()) ports.set(named[at] ?? "", port);
  // 7001 is the default port of `deno task start` and of the commands that connect to a cluster.
  const port = guide.includes("7001") ? ports.get("7001") : undefined;
  const moved = guide.replace(pattern, (port) => String(ports.get(port)));
  return port === undefined ? moved : moved
    .replace(/^deno task start/gm, `$& --port ${port}`)
    .replace(/^balsa node(?= --data)/gm, `$& --listen 127.0.0.1:${port}`)
    .replace(/^```sh$/m, `$&\nexport BALSA_SERVERS=127.0.0.1:${port}`);
}

/** Returns a bash script that runs the commands of a block and waits for the servers that they start. */
function commandsOf(text: string, introduction = ""): string {
  // Keep standard input open. In a pipeline, `sleep` would keep the job running after the command has failed.
  const commands = needsOwnTerminal(introduction) ? text.replace(/^(.+)\n$/m, "{ $1; } < <(sleep 600) &") : text;
  const served = /serves? ports? .*/.exec(introduction)?.[0] ?? "";
  const running = [served, ...commands.split("\n").filter((line) => /&(?: \w+=\$!)?$/.test(line))].join("\n");
  const waits = [...new Set(running.match(/(?<=[ :])\d{5}(?=\D|$)/g))].map((port) =>
    `until (: < /dev/tcp/127.0.0.1/${port}) 2>/dev/null; do jobs -r | grep -q . || exit; sleep 0.1; done`
  );
  // `head` kills the preceding command with SIGPIPE if that command has more output.
  const typed = commands.replace(/^.*\| head .*$/gm, "{ $&; } || test $? = 141");
  return [typed, ...waits].join("\n");
}

/** Splits a console block into its commands and its expected output. */
function consoleOf(text: string): { commands: string; shown: string[] } {
  const commands: string[] = [];
  const shown: string[] = [];
  for (const part of text.split(/^(?=\$ )/m).filter((one) => one !== "")) {
    const [command = "", ...lines] = part.trimEnd().split("\n");
    const typed = lines.filter((line) => line.startsWith("balsa> ")).map((line) => line.slice(7));
    const input = typed.length === 0 ? "" : ` <<'TYPED'\n${typed.join("\n")}\nTYPED`;
    commands.push(command.slice(2) + input);
    shown.push(...lines.filter((line) => !/^balsa> |^ok$|…|:\d|\d\.\d/.test(line)));
  }
  return { commands: commands.join("\n"), shown };
}

/** Returns the whole output of a console block. Only a terminal gets "ok" and "leads now". */
function outputOf(text: string): string {
  return comparable(text).replace(/^(?:\$ .*|balsa> .*|ok|…)\n| leads now$/gm, "");
}

/** Removes the padding of columns, and the last entry of each member. */
function comparable(text: string): string {
  return text.replace(/ +/g, " ").replace(/ yes \d+$/gm, " yes");
}

function normalize(text: string): string {
  return text.replace(/\d+/g, "0").replace(/[ \t]+/g, " ");
}

async function run(command: string, args: readonly string[], cwd: string): Promise<{ code: number; text: string }> {
  const { code, stdout, stderr } = await new Deno.Command(command, { args: [...args], cwd, stdin: "null" }).output();
  return { code, text: new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr) };
}

/** Clones the repository, and puts the `balsa` command that the guides use in the clone's `bin` directory. */
async function makeClone(): Promise<string> {
  const clone = await Deno.makeTempDir({ prefix: "balsa-guide-" });
  const copied = await run("sh", ["-c", `git ls-files -z | xargs -0 cp --parents -t '${clone}'`], root);
  assertEquals(copied.code, 0, copied.text);
  await Deno.mkdir(`${clone}/bin`);
  const [config = ""] = await configFlags("shell");
  const flags = config.replace("=", `='${clone}/`).replace(/(?<=\/deno\.json)$/, "'");
  const script = `#!/bin/sh\nexec '${Deno.execPath()}' run -qA ${flags} '${clone}/shell/main.ts' "$@"\n`;
  await Deno.writeTextFile(`${clone}/bin/balsa`, script, { mode: 0o755 });
  // The reader of `deno_kv.md` brings a database.
  const fill = 'using kv = await Deno.openKv("app.db"); await kv.set(["a"], 1)';
  assertEquals((await run(Deno.execPath(), ["eval", "--no-config", "--unstable-kv", fill], clone)).code, 0);
  return clone;
}

/** Returns a program's expected output, which is given in the comments after its `console.log` calls. */
function promisedBy(program: string): string {
  return [...program.matchAll(/console\.log\(.*; \/\/ (.*)/g)].map(([, line]) => `${line}\n`).join("");
}

const clone = await makeClone();
addEventListener("unload", () => Deno.removeSync(clone, { recursive: true }));

const read = (name: string): string => Deno.readTextFileSync(`${root}/${name}`);

async function paste(name: string, page: string, checksOutput: boolean, isExact: boolean): Promise<void> {
  const blocks = blocksOf(withFreePorts(page)).filter((block) => !block.isElsewhere);
  assert(blocks.length > 0, "there is nothing to paste");
  const shown: string[] = [];
  const promised = new Map<string, string>();
  const outputs = new Map<string, string>();
  const script = [
    // Nodes that log to a file inherit this pipe, so the next guide starts only after they have exited.
    "exec 9>&1",
    "set -eo pipefail",
    `export PATH='${clone}/bin:'"$PATH" NO_COLOR=1 no_proxy="127.0.0.1,$no_proxy" HOME='${clone}' DENO_DIR='${denoDir}'`,
    // Kill all background processes when the script exits.
    "trap 'trap - TERM; kill 0' EXIT",
  ];
  for (const [at, { language, introduction, file, text }] of blocks.entries()) {
    script.push(`echo '--- block ${at + 1}'`);
    if (language === "sh") script.push(commandsOf(text, introduction));
    else if (language === "console" && isExact) {
      // A change of members reports its progress on standard error. Only the last line is the same in every run.
      const commands = consoleOf(text).commands.replace(/^balsa member (?!list).*/gm, "$& 2>&1 | tail -n 1");
      const awaited = commands.split("\n").map((line) => commandsOf(line)).join("\n");
      script.push(`{\n${awaited}\n} > block-${at}.out`);
      outputs.set(`block-${at}.out`, outputOf(text));
    } else if (language === "console") {
      const typed = consoleOf(text);
      script.push(commandsOf(typed.commands));
      shown.push(...typed.shown);
    } else if (/^([jt]s|python)$/.test(language)) {
      assert(file !== "", `block ${at + 1} is a program without a name: ${text.slice(0, 80)}`);
      await Deno.writeTextFile(`${clone}/${file}`, avoidingDefaultPort(text));
      const isRunLater = blocks.slice(at).some((other) =>
        /^(sh|console)$/.test(other.language) && other.text.includes(file)
      );
      if (!isRunLater) script.push(`deno run -A ${file}${checksOutput ? ` > ${file}.out` : ""}`);
      if (checksOutput && !isRunLater) promised.set(file, promisedBy(text));
    }
  }
  await Deno.writeTextFile(`${clone}/guide.sh`, `${script.join("\n")}\necho '--- done'\n`);
  // Use a separate process group, so that `kill 0` affects no other process.
  const { text } = await run("setsid", ["--wait", "bash", "guide.sh"], clone);
  assert(text.includes("--- done"), `${name} exited early:\n${text.slice(-3_000)}`);
  for (const [file, output] of promised) {
    assertEquals(await Deno.readTextFile(`${clone}/${file}.out`), output, `${file} of ${name}`);
  }
  for (const [file, output] of outputs) assertEquals(comparable(await Deno.readTextFile(`${clone}/${file}`)), output);
  for (const line of shown) {
    assert(
      normalize(text).includes(normalize(line)),
      `${name} shows "${line}", which is missing from the output:\n${text}`,
    );
  }
}

const guidesWithOutput = ["http", "store", "locks", "queues", "timers", "migrations", "labs"];
const exactGuides = ["start", "cluster"];
const guides = [
  "start",
  "install",
  "shell",
  "store",
  "locks",
  "queues",
  "http",
  "deno_kv",
  "replicate",
  "timers",
  "migrations",
  "state_machine",
  "raft",
  "mapreduce",
  "cluster",
  "backups",
  "shards",
  "security",
  "labs",
];
for (const guide of guides) {
  const name = `docs/${guide}.md`;
  Deno.test(`${name} works when pasted into a shell, block by block`, () =>
    paste(name, read(name), guidesWithOutput.includes(guide), exactGuides.includes(guide)));
}

Deno.test("the README's app runs as three instances, survives the loss of one, and stops by one call", async () => {
  const section = read("README.md").split(/^## /m).find((text) => text.startsWith("Run an app as three instances"));
  // 137 is a death by SIGKILL. Without the app's handler, SIGTERM would give 143.
  const exitCodes = [
    "```console",
    "$ for pid in $n1 $n2 $n3; do wait $pid && echo 0 || echo $?; done",
    "137",
    "0",
    "0",
  ];
  await paste("README.md", [section, ...exitCodes, "```"].join("\n"), true, true);
});
