/** `deno run` a node, without `--allow-all`. */
import { assertEquals } from "@std/assert";
import { configFlags } from "../../support/deno_config.ts";
import { freePorts } from "../../support/free_ports.ts";
import { Subprocess } from "../../support/subprocess.ts";
import { shellCommand, Terminal } from "../../support/terminal.ts";
import { until } from "../../support/until.ts";

const run = [Deno.execPath(), "run", ...await configFlags("shell")];
const root = new URL("../../../", import.meta.url);
const main = "shell/main.ts";

function directoryIn(stack: AsyncDisposableStack): string {
  return stack.adopt(Deno.makeTempDirSync(), (path) => Deno.remove(path, { recursive: true }));
}

for (const hasBackups of [false, true]) {
  Deno.test(`a node ${hasBackups ? "with" : "without"} backups asks once for each kind of permission`, async () => {
    await using stack = new AsyncDisposableStack();
    const directory = directoryIn(stack);
    const [listen, http] = freePorts(2).map((port) => `127.0.0.1:${port}`);
    const flags = [`--data=${directory}/data`, `--listen=${listen}`, `--http=${http}`];
    if (hasBackups) flags.push(`--backups=${directory}/backups`);
    const terminal = stack.use(new Terminal(`exec ${shellCommand([...run, main, "node", ...flags])}`, directory));
    await until("the node to lead", async () => {
      // Deno discards what is typed at a prompt until the keyboard has been idle for a moment.
      await new Promise((resolve) => setTimeout(resolve, 400));
      await terminal.type("y\n", /y/);
      return terminal.shown.includes("leaderChanged");
    }, { timeoutMs: 60_000, details: () => terminal.shown });
    assertEquals(await terminal.exit("\x03"), 0);
    assertEquals(terminal.shown.match(/(?<=Deno requests )\w+/g)?.join(), "env,read,write,net", terminal.shown);
  });
}

const environments = [
  { flags: [], isRead: false, warns: true },
  { flags: ["-E=BALSA_LOG_FORMAT"], isRead: true, warns: true },
  { flags: ["-E=BALSA_*"], isRead: true, warns: false },
];

for (const { flags, ...expected } of environments) {
  Deno.test(`a node starts with ${flags[0] ?? "no access to the environment"}`, async () => {
    await using stack = new AsyncDisposableStack();
    const listen = `--listen=127.0.0.1:${freePorts(1)[0]}`;
    const data = `${directoryIn(stack)}/data`;
    const command = [...run, "-N", `-R=${data}`, `-W=${data}`, ...flags, main, "node", `--data=${data}`, listen];
    const node = stack.use(new Subprocess(command, { cwd: root, env: { BALSA_LOG_FORMAT: "json" } }));
    await node.prints("leaderChanged");
    const found = { isRead: node.output.startsWith("{"), warns: node.printed.includes("--allow-env=BALSA_*") };
    assertEquals(found, expected, node.printed);
  });
}

Deno.test("the guide's least permissions run a node without a warning", async () => {
  await using stack = new AsyncDisposableStack();
  const guide = await Deno.readTextFile(new URL("docs/deploy.md", root));
  const data = `${directoryIn(stack)}/data`;
  const words = /^deno run (-N.*)/m.exec(guide)[1].replaceAll("'", "").replace("balsa.js", main).split(" ")
    .map((word) => word.replace(/(?<=^|=)data$/, data));
  const node = stack.use(new Subprocess([...run, ...words, "--listen=127.0.0.1:0"], { cwd: root }));
  await node.prints("leaderChanged");
  assertEquals(node.printed.match(/--allow| (warn|error) /), null, node.printed);
});
