import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { runProgram } from "../../shell/program.ts";
import { RecordedOutput } from "./fakes.ts";

async function run(...words: string[]): Promise<{ exitCode: number; results: string; notes: string }> {
  const output = new RecordedOutput();
  const exitCode = await runProgram(words, output);
  return { exitCode, results: output.results.join("\n"), notes: output.notes.join("\n") };
}

const nodeWords = ["node", "--data", "./never-created"];

const usageErrors: readonly (readonly [words: readonly string[], ...messages: string[]])[] = [
  [["frobnicate"], 'Unknown command "frobnicate"', "See: balsa --help"],
  [["get", "k", "--frobnicate", "--servers", "a:1"], "--frobnicate", "See: balsa get --help"],
  [["get", "--servers", "a:1"], "key"],
  [["put", "k", "v", "-w", "--servers", "a:1"], "-w"],
  [["put", "k", "v", "-word", "--servers", "a:1"], "Too many arguments: -word"],
  [["get", "k", "--servers"], "Missing value"],
  [["del", "--prefix", "--json", "--servers", "a:1"], 'Missing value for option "--prefix"', "write --prefix=--json"],
  [["get", "k", "--servers", ""], "--servers"],
  [["get", "k", "--servers", "a:1,b"], '"b" has no port'],
  [["get", "k", "--servers", "a:1", "--timeout", "soon"], "soon"],
  [
    ["get", "k", "--servers", "a:1", "--timeout", "0"],
    "--timeout 0: write an amount of 1ms or more, such as 500ms, 5s",
  ],
  [
    ["get", "k", "--servers", "a:1", "--consistency", "fresh"],
    "--consistency fresh: use linearizable, lease or stale",
  ],
  [["status", "--servers", "::1:7001"], "between brackets"],
  [["start", "--port", "70000"], "a whole number from 1 to 65535"],
  [["start", "now"], "No arguments allowed"],
  [["node"], "without --id, --listen, --data, and --peers or --join. For example:\n  balsa node --id n1 --listen"],
  [["node"], "Cannot run node without --data. For example:\n  balsa node --data ./data/node\n"],
  [[...nodeWords, "--id=n2"], "without --listen and --peers or --join. For example:\n  balsa node --id n1"],
  [[...nodeWords, "--peers=n1=a:1"], "Cannot run node without --id and --listen."],
  [[...nodeWords, "--listen=0.0.0.0:1", "--insecure"], "needs --id, --peers or --join"],
  [[...nodeWords, "--join=a:1"], "Cannot run node without --id and --listen."],
  [["shards", "node"], "without --group, --controllers, --id, --listen, --data, and --peers or --join"],
  [[...nodeWords, "--check", "--quota", "65GiB"], "set --quota to a whole number"],
  [[...nodeWords, "--non-voter"], "then run: balsa member add NAME HOST:PORT --non-voter"],
  [["node", "--lisen", "a:1"], 'Unknown option "--lisen"'],
  [
    [...nodeWords, "--id", "n9", "--listen", "127.0.0.1:1", "--peers", "n1=a:1,n2=b:2"],
    "--peers lists only n1, n2; add n9",
  ],
  [[...nodeWords, "--id", "n1", "--listen", "127.0.0.1", "--peers", "n1=a:1"], '"127.0.0.1" has no port'],
  [[...nodeWords, "--id", "n1", "--listen", "127.0.0.1:1", "--peers", "n1=a:1,n2"], '"n2" has no id'],
  [[...nodeWords, "--id", "n1", "--listen", "127.0.0.1:1"], "without --peers or --join: for a new cluster"],
  [
    [...nodeWords, "--id", "n1", "--listen", "127.0.0.1:1", "--peers", "n1=a:1", "--join", "a:1"],
    "with both --peers and --join",
  ],
  [["member"], "use member list, add, promote, remove or move"],
  [["member", "lst"], 'Unknown command "lst"', "See: balsa member --help"],
  [["member", "add", "n4", "--servers", "a:1"], "Missing argument: address"],
  [["member", "add", "n4", "a", "--servers", "a:1"], '"a" has no port'],
  [["member", "add", "a:4", "n4", "--servers", "a:1"], '"n4" has no port'],
  [["member", "remove", "", "--servers", "a:1"], "its name is empty"],
  [["leader", "n2", "--servers", "a:1"], 'Unknown command "n2"'],
  [["disk", "recover"], "directory"],
  [["disk", "recover", "d", "--accept-los"], "--accept-los"],
  [
    [...nodeWords, "--id", "n1", "--listen", "0.0.0.0:7001", "--peers", "n1=a:1"],
    "Cannot listen on 0.0.0.0:7001",
    "no authentication",
    "--insecure",
  ],
];

for (const [words, ...messages] of usageErrors) {
  Deno.test(`balsa ${words.join(" ")} is rejected with exit code 2`, async () => {
    const { exitCode, results, notes } = await run(...words);
    for (const message of messages) assertStringIncludes(notes, message);
    assert(!notes.includes("\n    at "), "an expected error shows no stack trace");
    assertEquals({ exitCode, results }, { exitCode: 2, results: "" });
  });
}

Deno.test("a node with invalid settings creates no data directory", async () => {
  const { exitCode } = await run(...nodeWords, "--id", "n9", "--listen", "127.0.0.1:1", "--peers", "n1=a:1");
  assertEquals(exitCode, 2);
  await assertRejects(() => Deno.stat("./never-created"), Deno.errors.NotFound);
});

Deno.test("--version prints the version in deno.json", async () => {
  const manifest = JSON.parse(await Deno.readTextFile(new URL("../../deno.json", import.meta.url)));
  assertEquals(await run("--version"), { exitCode: 0, results: `balsa ${manifest.version}`, notes: "" });
});

Deno.test("if no server can be reached, status lists the servers as down and fails", async () => {
  const { exitCode, results, notes } = await run("status", "--servers", "127.0.0.1:1", "--timeout", "2000ms", "--json");
  assertEquals(exitCode, 1);
  assertEquals(JSON.parse(results)[0].kind, "down");
  assertStringIncludes(notes, "no server answers");
});

Deno.test("get fails after its timeout, and names the key and the timeout", async () => {
  const { exitCode, results, notes } = await run("get", "k", "--servers", "127.0.0.1:1", "--timeout", "300ms");
  assertEquals({ exitCode, results }, { exitCode: 1, results: "" });
  assertStringIncludes(notes, 'Cannot get "k": no answer within 300 ms');
});
