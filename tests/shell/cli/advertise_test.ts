/** The flag `--advertise`, and advice about addresses that other machines cannot reach. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { fromArguments, toArguments } from "../../../shell/process/node_settings.ts";
import { serverOptions } from "../../../shell/process/run_server.ts";
import { runProgram } from "../../../shell/program.ts";
import { RecordedOutput } from "../fakes.ts";

async function run(...words: string[]): Promise<string> {
  const output = new RecordedOutput();
  return `${await runProgram(words, output)} ${output.notes.join("\n")}`;
}

const node = ["--id", "n1", "--listen", "127.0.0.1:0", "--data", "unused"];

Deno.test("--advertise reaches the server's options, also in a child process", () => {
  const settings = fromArguments([...node, "--join", "127.0.0.1:1", "--advertise", "n1.test:7001"]);
  assertEquals(serverOptions(fromArguments(toArguments(settings)), () => {}).advertise, "n1.test:7001");
});

Deno.test("--advertise: every kind of server refuses a wildcard", async () => {
  const shards = ["shards", "node", "--group", "1", "--controllers", "127.0.0.1:1"];
  for (const command of [["node"], shards, ["mapreduce", "coordinator"]]) {
    assertMatch(
      await run(...command, ...node, "--peers", "n1=127.0.0.1:1", "--advertise", "0.0.0.0:7001", "--check"),
      /^2 balsa: Cannot start node n1: --advertise is 0\.0\.0\.0:7001, which cannot be dialled/,
    );
  }
});

Deno.test("shards snapshot restore: warns if a group on another host would have to fetch the backup from a loopback address", async () => {
  // The file is missing, so the command ends before it connects to anything.
  const restore = (group: string, ...flags: string[]) =>
    run("shards", "snapshot", "restore", "missing", "--servers", "127.0.0.1:1", "--group", `1=${group}`, ...flags);
  const [listen, warning] = [["--listen", "127.0.0.1:7100"], /Only this machine can reach 127\.0\.0\.1:7100/];
  assertMatch(await restore("g1.test:7001", ...listen), warning);
  assert(!(await restore("localhost:7001", ...listen)).includes("Only this machine"));
  assert(!(await restore("g1.test:7001", ...listen, "--advertise", "c1.test:7100")).includes("Only this machine"));
});
