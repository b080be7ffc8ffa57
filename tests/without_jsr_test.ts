/**
 * Tests that the stand-in for `@cliffy/command`, which is used when JSR is unreachable, behaves like the real package
 * in the features that Balsa uses. These tests pass with both the stand-in and the real package. The last tests check
 * that `without_jsr/config.ts` selects the stand-ins only when they are needed.
 */
import { Command, ValidationError } from "@cliffy/command";
import { CompletionsCommand } from "@cliffy/command/completions";
import { HelpCommand } from "@cliffy/command/help";
import { assertArrayIncludes, assertEquals, assertMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { stub } from "@std/testing/mock";
import { stripVTControlCharacters } from "node:util";
import { slow } from "./support/slow.ts";

/**
 * The recorded calls of {@link program}'s actions, in order. Each call has the command's name, options and arguments.
 */
type Calls = unknown[][];

/**
 * Builds a command tree in the same way as Balsa's CLI does: from plain `string` values, so that Cliffy cannot infer
 * the types of options and arguments.
 */
function program(calls: Calls): Command {
  const leaf = (name: string, description: string, definitions?: string): Command => {
    const command = new Command().description(description);
    if (definitions !== undefined) command.arguments(definitions);
    return command.action((options: unknown, ...words: unknown[]) => void calls.push([name, options, ...words]));
  };
  const root = new Command().name("balsa").version("1.2.3").description("A light raft.").throwErrors().noExit();
  root.globalOption("-s, --servers <list:string>", "Where the nodes listen.", { default: "a,b" });
  const get = leaf("get", "Reads a key.", "<key:string>").example("Read a key", "balsa get color");
  get.option("--json", "Prints JSON.");
  const many = leaf("many", "Reads many keys.", "<keys...>");
  many.option("-t, --tag <tag:string>", "Tags them.", { collect: true });
  const node = leaf("node", "Runs a node.");
  node.option("--id <id:string>", "Its name.", { required: true });
  node.option("-p, --port <port:integer>", "Where it listens.", { default: 7001 });
  node.option("--max-size <bytes:integer>", "Its maximum size.");
  node.option("-q, --quiet", "Prints less.");
  const disk = new Command().description("Disk commands.");
  disk.command("check", leaf("disk check", "Checks a disk.", "<dir:string>"));
  const put = leaf("put", "Writes a key.", "<key> [value]");
  const count = leaf("count", "Counts.", "<from:integer>");
  for (const [name, command] of Object.entries({ get, put, count, many, node, disk })) root.command(name, command);
  root.command("help", new HelpCommand());
  root.command("completions", new CompletionsCommand());
  return root;
}

const defaults = { servers: "a,b" };
const node = { ...defaults, id: "n1", port: 7001 };

const valid: [commandLine: string, ...call: unknown[]][] = [
  ["get k", "get", defaults, "k"],
  ["get --json k", "get", { ...defaults, json: true }, "k"],
  ["--servers x get k", "get", { servers: "x" }, "k"],
  ["get -s x k", "get", { servers: "x" }, "k"],
  ["get k --servers=x", "get", { servers: "x" }, "k"],
  ["get --jsn", "get", defaults, "--jsn"],
  ["get k -- rest", "get", defaults, "k"],
  ["put k", "put", defaults, "k"],
  ["put k -5", "put", defaults, "k", "-5"],
  ["put k -v", "put", defaults, "k", "-v"],
  ["put k -", "put", defaults, "k", "-"],
  ["count 1", "count", defaults, 1],
  ["many a", "many", defaults, "a"],
  ["many a --tag x -t y b", "many", { ...defaults, tag: ["x", "y"] }, "a", "b"],
  ["node --id n1", "node", node],
  ["node --id=n1 -p 8", "node", { ...node, port: 8 }],
  ["node --id n1 -p8", "node", { ...node, port: 8 }],
  ["node --id n1 -p=8", "node", { ...node, port: 8 }],
  ["node --id n1 --max-size 5", "node", { ...node, maxSize: 5 }],
  ["node --id n1 -qp 9", "node", { ...node, quiet: true, port: 9 }],
  ["node --id -x", "node", { ...node, id: "-x" }],
  ["node --id n1 --port=", "node", node],
  ["disk check d", "disk check", defaults, "d"],
  ["--servers x disk check d", "disk check", { servers: "x" }, "d"],
  ["disk --servers x check d", "disk check", { servers: "x" }, "d"],
];

const invalid: [commandLine: string, message: string][] = [
  ["got k", 'Unknown command "got". Did you mean command "get"?'],
  ["disk chek", 'Unknown command "chek". Did you mean command "check"?'],
  ["help nods", 'Unknown command "nods". Did you mean command "node"?'],
  ["get", "Missing argument(s): key"],
  ["disk check", "Missing argument(s): dir"],
  ["get -- k", "Missing argument(s): key"],
  ["many", "Missing argument(s): keys"],
  ["get k x", "Too many arguments: x"],
  ["node --id n1 more", 'No arguments allowed for command "balsa node".'],
  ["get k --jsn", 'Unknown option "--jsn". Did you mean option "--json"?'],
  ["--hlp", 'Unknown option "--hlp". Did you mean option "--help"?'],
  ["get k -j", 'Unknown option "-j". Did you mean option "-h"?'],
  ["completions bash --servers x", 'Unknown option "--servers". Did you mean option "--help"?'],
  ["node", 'Missing required option "--id".'],
  ["node --id", 'Missing value for option "--id".'],
  ["-s", 'Missing value for option "--servers".'],
  ["node --id n1 --id n2", 'Option "--id" can only occur once, but was found several times.'],
  ["--servers x get k --servers y", 'Option "--servers" can only occur once, but was found several times.'],
  ["node --id n1 --quiet=yes", 'Option "--quiet" doesn\'t take a value, but got "yes".'],
  ["node --id n1 --port 1.5", 'Option "--port" must be of type "integer", but got "1.5".'],
  ["get --json --help", 'Option "--help" cannot be combined with other options.'],
  ["count x", 'Argument "from" must be of type "integer", but got "x".'],
];

/** Returns what `run` prints with `console.log`, without colors. */
async function printedBy(run: () => unknown): Promise<string> {
  const lines: unknown[] = [];
  using _log = stub(console, "log", (...parts) => void lines.push(parts.join(" ")));
  await run();
  return stripVTControlCharacters(lines.join("\n"));
}

const calls: Calls = [];
const balsa = program(calls); // One tree parses every command line, as in Balsa's interactive shell.

/** Registers a test that begins without recorded calls. */
function testCommand(name: string, body: () => void | Promise<void>): void {
  Deno.test(`Command ${name}`, () => {
    calls.length = 0;
    return body();
  });
}

for (const [commandLine, ...call] of valid) {
  testCommand(`parses: ${commandLine}`, async () => {
    await balsa.parse(commandLine.split(" "));
    assertEquals(calls, [call]);
  });
}

for (const [commandLine, message] of invalid) {
  testCommand(`rejects: ${commandLine}`, async () => {
    const error = await assertRejects(() => balsa.parse(commandLine.split(" ")), ValidationError);
    assertEquals([error.message, error.exitCode, calls], [message, 2, []]);
  });
}

testCommand("prints nothing if only options are given, and help if nothing is given", async () => {
  assertEquals(await printedBy(() => balsa.parse(["--servers", "x"])), "");
  assertStringIncludes(await printedBy(() => balsa.parse([])), "Commands:");
});

testCommand("treats an empty optional argument as missing", async () => {
  const command = new Command().throwErrors().arguments("<first:string> [second:string] [third:string]")
    .action((_, ...words) => void calls.push(words));
  await command.parse(["", "", "c"]);
  assertEquals(calls, [["", undefined, "c"]]);
});

testCommand("rethrows an action's error unchanged", async () => {
  const command = new Command().throwErrors().action(() => {
    throw new RangeError("too far");
  });
  await assertRejects(() => command.parse([]), RangeError, "too far");
});

testCommand("shows help for the root, for a command, and through the help command", async () => {
  const root = await printedBy(() => balsa.parse(["--help"]));
  assertMatch(root, /Usage: +balsa\n/);
  assertMatch(root, /Version: +1\.2\.3/);
  assertMatch(root, /--servers +<list> +- Where the nodes listen\. +\(Default: "a,b"\)/);
  assertMatch(root, /get +<key> +- Reads a key\./);
  assertEquals(await printedBy(() => balsa.parse([])), root);
  assertEquals(await printedBy(() => balsa.parse(["help"])), root);
  const get = await printedBy(() => balsa.parse(["get", "--help"]));
  assertMatch(get, /Usage: +balsa get <key>/);
  assertMatch(get, /Read a key +balsa get color/);
  // Use a new tree, because the real help command keeps showing the first page that was requested.
  assertEquals(await printedBy(() => program(calls).parse(["help", "get"])), get);
  const nodeHelp = await printedBy(() => balsa.parse(["node", "-h"]));
  assertMatch(nodeHelp, /Usage: +balsa node --id <id>/);
  assertMatch(nodeHelp, /--id +<id> +- Its name\. +\(required\)/);
  assertEquals(calls, []);
});

testCommand("shows a custom page, which a subcommand inherits unless it has a format", async () => {
  const root = program([]);
  root.reset().help(() => "A custom page");
  root.getCommand("get")?.reset().help({ colors: false });
  for (const words of [["--help"], ["help"], ["put", "--help"]]) {
    assertEquals(await printedBy(() => root.parse(words)), "A custom page");
  }
  assertMatch(await printedBy(() => root.parse(["get", "--help"])), /Usage: +balsa get <key>/);
});

testCommand("returns the parts of a help page", () => {
  const get = balsa.getCommand("get");
  assertEquals([get?.getVersion(), get?.getDescription()], ["1.2.3", "Reads a key."]);
  assertEquals([get?.getArgsDefinition(), balsa.getArgsDefinition()], ["<key:string>", undefined]);
  assertEquals(get?.getExamples(), [{ name: "Read a key", description: "balsa get color" }]);
  assertEquals(new Command().description("One.\n\nTwo.").getShortDescription(), "One.");
});

testCommand("shows the version", async () => {
  assertStringIncludes(await printedBy(() => balsa.parse(["--version"])), "balsa 1.2.3");
  assertEquals(await printedBy(() => balsa.parse(["-V"])), "1.2.3");
});

testCommand("prints completion scripts", async () => {
  for (const shell of ["bash", "zsh", "fish"]) {
    const script = await printedBy(() => balsa.parse(["completions", shell]));
    for (const word of ["balsa", "get", "json", "servers"]) assertStringIncludes(script, word);
  }
});

testCommand("returns its subcommands, paths and options", () => {
  const names = balsa.getCommands().map((one) => one.getName());
  assertEquals(names, ["get", "put", "count", "many", "node", "disk", "help", "completions"]);
  const get = balsa.getCommand("get");
  assertEquals(get?.getPath(), "balsa get");
  assertArrayIncludes(get?.getOptions().map((option) => option.name) ?? [], ["json", "servers"]);
});

testCommand("exits after a usage error if throwErrors was not called", async () => {
  const errors: unknown[] = [];
  let exitCode: number | undefined;
  using _exit = stub(Deno, "exit", (code) => {
    exitCode = code;
    throw new Error("The process has exited.");
  });
  using _error = stub(console, "error", (...parts) => void errors.push(parts.join(" ")));
  const command = new Command().name("one").arguments("<key:string>").action(() => {});
  const help = await printedBy(() => assertRejects(() => command.parse([])));
  assertStringIncludes(help, "one <key>");
  assertEquals(exitCode, 2);
  assertStringIncludes(stripVTControlCharacters(errors.join("\n")), "error: Missing argument(s): key");
});

/** Returns the output of `without_jsr/config.ts`, run with a separate cache and with JSR at `registry`. */
async function configFor(registry: string, cacheDir: string): Promise<string> {
  const { stdout } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "-qA", "--no-lock", new URL("../without_jsr/config.ts", import.meta.url).href, "shell"],
    env: { JSR_URL: registry, DENO_DIR: cacheDir },
    stderr: "inherit",
  }).output();
  return new TextDecoder().decode(stdout).trim();
}

const version = {
  manifest: {
    "/mod.ts": { size: 10, checksum: "sha256-2e29cd9a98755c46896f7a2d56524db2d6d96b248e36db46de14c30bf47c8d05" },
  },
  exports: Object.fromEntries(
    [".", "./help", "./completions", "./unicode-width", "./hex"].map((path) => [path, "./mod.ts"]),
  ),
};

/** A fake registry that serves an empty module for every package. */
function registryResponse(request: Request): Response {
  const { pathname } = new URL(request.url);
  if (pathname.endsWith("_meta.json")) return Response.json(version);
  if (pathname.endsWith("/meta.json")) {
    return Response.json({ scope: "cliffy", name: "command", latest: "1.2.1", versions: { "1.2.1": {} } });
  }
  return new Response("export {};", { headers: { "content-type": "application/typescript" } });
}

const standIns = "--config=without_jsr/deno.json";

const situations: [name: string, answer: (request: Request) => Response | Promise<Response>, printed: string][] = [
  ["answers", registryResponse, ""],
  ["is replaced by a proxy's block page", () => new Response("<h1>Blocked</h1>"), standIns],
  ["refuses", () => new Response("no", { status: 403 }), standIns],
  ["never answers", () => new Promise(() => {}), standIns],
];

for (const [name, answer, printed] of situations) {
  slow.test(`config.ts: prints ${printed || "nothing"} if JSR ${name}`, async () => {
    const cacheDir = await Deno.makeTempDir();
    const stop = new AbortController();
    const server = Deno.serve({ hostname: "127.0.0.1", port: 0, signal: stop.signal, onListen() {} }, answer);
    assertEquals(await configFor(`http://127.0.0.1:${server.addr.port}`, cacheDir), printed);
    stop.abort();
    await server.finished;
    await Deno.remove(cacheDir, { recursive: true });
  });
}

Deno.test("config.ts: prints nothing if JSR is unreachable but the packages are cached", async () => {
  const cacheDir = await Deno.makeTempDir();
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, registryResponse);
  const registry = `http://127.0.0.1:${server.addr.port}`;
  const names = ["", "/help", "/completions"].map((path) => `import "jsr:@cliffy/command@1.2.1${path}";`);
  names.push('import "jsr:@std/cli@^1.0.0/unicode-width";');
  names.push('import "jsr:@std/encoding@^1.0.0/hex";');
  const args = ["run", "-q", "--no-config", "--no-lock", `data:text/javascript,${names.join("")}`];
  const env = { JSR_URL: registry, DENO_DIR: cacheDir };
  const { success } = await new Deno.Command(Deno.execPath(), { args, env, stderr: "inherit" }).output();
  await server.shutdown();
  assertEquals([success, await configFor(registry, cacheDir)], [true, ""]);
  assertEquals(await configFor(registry, `${cacheDir}/other`), standIns);
  await Deno.remove(cacheDir, { recursive: true });
});

Deno.test("config.ts: checks only for modules that a first run caches", () => {
  const read = (path: string): string => Deno.readTextFileSync(new URL(`../${path}`, import.meta.url));
  const modulesIn = (text: string, pattern: RegExp): string[] =>
    [...text.matchAll(pattern)].map(([, name = ""]) => name.replace(/(?<=\w)@[^/]+/, ""));
  const sources = read("tests/without_jsr_test.ts") + read("tests/without_jsr_std_test.ts") +
    read("tests/support/command_line.ts");
  const imported = modulesIn(sources, / from "(@[^"]+)";/g);
  const checked = modulesIn(read("without_jsr/config.ts"), /"jsr:([^"]+)"/g);
  assertEquals(new Set(checked), new Set(imported));
});
