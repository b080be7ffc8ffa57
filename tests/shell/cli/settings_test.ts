/** Tests flags that come from a file or from the environment. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { runProgram } from "../../../shell/program.ts";
import { isSetting, type SettingsSources } from "../../../shell/cli/settings.ts";
import { RecordedOutput } from "../fakes.ts";

const nodeFile = `
# the first machine
id = n9
listen=127.0.0.1:1
  peers = n1=a:1,n2=b:2
data = ./never-created
servers = nowhere
`;

/**
 * Runs a command that must fail, and returns its error message. The message shows which setting values the command has
 * used.
 */
async function errorOf(
  words: string,
  variables: Readonly<Record<string, string>> = {},
  files: Readonly<Record<string, string>> = { "node.conf": nodeFile },
): Promise<string> {
  const output = new RecordedOutput();
  const sources: SettingsSources = {
    variable: (name) => variables[name],
    readFile(path) {
      const text = files[path];
      if (text === undefined) throw new Error("there is no such file");
      return text;
    },
  };
  await runProgram(words.split(" "), output, sources);
  assertEquals(output.results, []);
  return output.notes.join("\n");
}

const cases: readonly (readonly [words: string, variables: Readonly<Record<string, string>>, message: string])[] = [
  ["node --config node.conf", {}, "--peers lists only n1, n2; add n9"],
  ["node --config=node.conf", {}, "--peers lists only n1, n2; add n9"],
  ["--config node.conf node", {}, "--peers lists only n1, n2; add n9"],
  ["node", { BALSA_CONFIG: "node.conf" }, "--peers lists only n1, n2; add n9"],
  ["node --config node.conf", { BALSA_ID: "n8" }, "--peers lists only n1, n2; add n8"],
  ["node --config node.conf", { BALSA_ID: "" }, "--peers lists only n1, n2; add n9"],
  ["node --config node.conf --id n7", { BALSA_ID: "n8" }, "--peers lists only n1, n2; add n7"],
  ["node --config node.conf --id=n7", { BALSA_ID: "n8" }, "--peers lists only n1, n2; add n7"],
  ["node --config node.conf", { BALSA_MAX_RAFT_STATE: "-1" }, "Cannot use --max-raft-state -1"],
  ["node --config node.conf", { BALSA_MAX_RAFT_STATE: "much" }, "much"],
  [
    "shards node --group 1 --controllers a:1 --id n1 --listen a:2 --join a:3 --data d --max-raft-state 0",
    {},
    "Cannot use --max-raft-state 0",
  ],
  [
    "node --config node.conf",
    { BALSA_INSECURE: "perhaps" },
    'Cannot use BALSA_INSECURE: it is "perhaps"; write true or false',
  ],
  ["node --config node.conf", { BALSA_TLS_CA: "ca.crt" }, "Cannot use TLS without --tls-cert and --tls-key"],
  ["get k", { BALSA_SERVERS: "nowhere" }, 'Cannot read --servers "nowhere"'],
  ["get k --config node.conf", {}, 'Cannot read --servers "nowhere"'],
  ["member list", { BALSA_SERVERS: "nowhere" }, 'Cannot read --servers "nowhere"'],
  ["put k -- --config node.conf", { BALSA_SERVERS: "nowhere" }, "Too many arguments"],
  ["--config node.conf put k -17", {}, 'Cannot read --servers "nowhere"'],
  // Flags that select keys are accepted only on the command line.
  ["del", { BALSA_SERVERS: "a:1", BALSA_PREFIX: "users/" }, "Cannot delete: give either"],
  ["shards del", { BALSA_SERVERS: "a:1", BALSA_PREFIX: "users/" }, "Cannot delete: give either"],
];

for (const [words, variables, message] of cases) {
  const given = Object.entries(variables).map((pair) => pair.join("=")).join(" ");
  Deno.test(`settings: ${given} balsa ${words}`.replace("  ", " "), async () => {
    assertStringIncludes(await errorOf(words, variables), message);
  });
}

const quoted: readonly (readonly [line: string, variable: string, message: string])[] = [
  ['id = "n7"', "", "add n7"],
  ["id = 'n7' # the seventh", "", "add n7"],
  ["id = n7 # the seventh", "", "add n7"],
  ["id = n7#1", "", 'the name "n7#1"'],
  ['id = "n\\u0037"', "", "add n7"],
  ["id = 'C:\\new'", "", "add C:\\new"],
  ["", '"n7"', "add n7"],
  ["", "'n7' # the seventh", "add n7"],
  ["", "n7 # the seventh", "add n7"],
  ["", '"n7', "Cannot use BALSA_ID: its opening quote is never closed"],
  ['id = "n7"8', "", 'Cannot use f, line 1: there is "8" after the closing quote'],
  ['id = "C:\\new\\p"', "", "\\p is not a valid escape in TOML; use single quotes"],
  ['id = """n7"""', "", "add n7"],
  ["id = 2024_01", "", "add 2024_01"],
  ["id = n7\nmax-connections = 10_000\ninsecure = true#for now", "", "add n7"],
  ["id = n7\ninsecure = False#for now\nlog-level = WARN\nquota = 100 mb\npreferred-leaders = n1 n2,", "", "add n7"],
  ["id = n7\nmax-connections = -1_0", "", 'Cannot read --max-connections "-10"'],
  ["id = { name = 1 }", "", "it is a table"],
  ["[node]", "", "starts a section, and sections are not supported"],
  ["id =", "", "id is empty; give it a value"],
  ["BALSA_ID = n7", "", 'there is no setting "BALSA_ID"; did you mean "id"?'],
  ["tls_crt = a", "", 'there is no setting "tls_crt"; did you mean "tls-cert"?'],
];

for (const [line, variable, message] of quoted) {
  Deno.test(`settings: ${line === "" ? `BALSA_ID=${variable}` : line} is read by the rules of its format`, async () => {
    const text = `${line}\nlisten = "127.0.0.1:1"\npeers = ["n1=a:1", "n2=b:2"]\ndata = ./never-created\n`;
    assertStringIncludes(await errorOf("node --config f", { BALSA_ID: variable }, { f: text }), message);
  });
}

Deno.test("settings: detects a directory whose name contains quotes or a comment, as created by an earlier release", async () => {
  for (const written of ['"/srv/a b"', "/srv/a b # the large disk"]) {
    const text = `id = n1\nlisten = 127.0.0.1:1\npeers = n2=a:1\ndata = ${written}\n`;
    const run = async (directories: readonly string[]): Promise<string> => {
      const output = new RecordedOutput();
      const isDirectory = (path: string): boolean => directories.includes(path);
      const sources = { variable: () => undefined, readFile: () => text, isDirectory };
      assertEquals(await runProgram(["node", "--config", "f"], output, sources), 2);
      return output.notes.join("\n");
    };
    const found = await run([written]);
    assertStringIncludes(found, "Cannot use data in f, line 4: it means the directory /srv/a b, but a directory named");
    assertStringIncludes(await run(["/srv/a b"]), "--peers lists only n2; add n1");
  }
});

Deno.test("settings: a misspelt variable is refused, and unrelated ones are ignored", async () => {
  const output = new RecordedOutput();
  const variables = [
    "BALSA_PORT_7001_TCP",
    "BALSA_SERVICE_HOST",
    "BALSA_HOME_PAGE",
    "BALSA_TOKEN",
    "BALSA_IP",
    "BALSA_PID",
    "BALSA_APP",
    "BALSA_SERVERS_EU",
    "PATH",
    "BALSA_SERVRS",
  ];
  const sources = { variable: () => undefined, variables: () => variables, readFile: () => "" };
  assertEquals(await runProgram(["get", "k", "--servers", "nowhere"], output, sources), 2);
  assertStringIncludes(output.notes.join(), 'BALSA_SERVRS is not a setting; did you mean "BALSA_SERVERS"?');
});

Deno.test("settings: a client command tells a node's variable from a misspelling of it", async () => {
  const output = new RecordedOutput();
  const sources = { variable: () => undefined, variables: () => ["BALSA_LISTEN", "BALSA_LISTN"], readFile: () => "" };
  assertEquals(await runProgram(["get", "k", "--servers", "nowhere"], output, sources), 2);
  assertStringIncludes(output.notes.join(), 'BALSA_LISTN is not a setting; did you mean "BALSA_LISTEN"?');
});

Deno.test("settings: a directory path with an unexpanded tilde or variable is rejected", async () => {
  for (const path of ["~/data", "$HOME/data", "${HOME}/data"]) {
    const words = `node --id n1 --listen 127.0.0.1:1 --peers n1=a:1 --data=${path}`;
    assertStringIncludes(await errorOf(words), `Cannot use --data ${path}: your shell did not expand`);
  }
});

const files: readonly (readonly [text: string, message: string])[] = [
  ["listn = a:1", 'Cannot use f, line 1: there is no setting "listn"'],
  ["\n--listen a:1", 'Cannot use f, line 2: it is "--listen a:1"; write NAME = "VALUE"'],
  ["id = a\nid = b", "Cannot use f, line 2: id is set twice"],
  ["accept-loss = true", 'there is no setting "accept-loss"'],
  ["\0\0\0", 'write NAME = "VALUE"'],
];

for (const [text, message] of files) {
  Deno.test(`settings: a file with ${JSON.stringify(text)} is rejected`, async () => {
    assertStringIncludes(await errorOf("node --config f", {}, { f: text }), message);
  });
}

Deno.test("settings: an error about a value says where the value was set", async () => {
  const message = await errorOf("node --config node.conf", { BALSA_LISTEN: "127.0.0.1" });
  assertStringIncludes(message, 'Cannot read --listen "127.0.0.1"');
  assertStringIncludes(message, "\n--listen is from BALSA_LISTEN\n");
  assertStringIncludes(await errorOf("get k --config node.conf"), "\n--servers is from node.conf, line 7\n");
});

Deno.test("settings: node --check is accepted only on the command line", async () => {
  const message = await errorOf("node --config f", { BALSA_CHECK: "1" }, { f: `${nodeFile}check = true\n` });
  assertStringIncludes(message, "Cannot start node n9: --peers lists only n1, n2; add n9");
});

Deno.test("settings: a --check that is set for status does not reach queue", () => {
  assertEquals(["status", "queue", "shards queue"].map((path) => isSetting(path, "check")), [true, false, false]);
});

Deno.test("settings: the error for an unreadable file names the file", async () => {
  assertEquals(
    await errorOf("node --config nowhere.conf"),
    "balsa: Cannot read --config nowhere.conf: there is no such file\nSee: balsa node --help",
  );
});
