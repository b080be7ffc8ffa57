/** Tests that the part "wide" runs each of its rows. No speed is asserted. */
import { assert, assertEquals, assertMatch, assertThrows } from "@std/assert";
import { tmpdir } from "node:os";
import { rootPath } from "../../tools/targets.ts";
import { Subprocess } from "../support/subprocess.ts";
import { outputOf } from "./peers/processes.ts";
import { selectRows } from "./wide/groups.ts";

/** Runs rows at a tiny scale, and returns the last cell of each. */
async function run(names: readonly string[], env: Record<string, string> = {}): Promise<Map<string, string>> {
  using cleanup = new DisposableStack();
  const json = cleanup.adopt(Deno.makeTempFileSync(), (path) => Deno.removeSync(path));
  const flags = ["--only=wide", "--scale=0.01", "--seconds=0.1", "--trials=1", `--json=${json}`];
  if (names.length > 0) flags.push(`--rows=${names.join()}`);
  await using bench = new Subprocess([Deno.execPath(), "task", "-q", "bench", ...flags], { cwd: rootPath, env });
  assertEquals(await bench.exit(600_000), 0, bench.printed);
  const rows: string[][] = JSON.parse(Deno.readTextFileSync(json)).sections[0].tables[0].rows;
  const expected = [...selectRows(names)].flatMap(([group, rows]) => rows.map((row) => `${group}.${row}`));
  assertEquals(rows.map(([name]) => name), expected);
  return new Map(rows.map((cells) => [cells[0] ?? "", cells.at(-1) ?? ""]));
}

const multiple = /^[\d,.]+ \([\d,.]+-[\d,.]+\)$/;

Deno.test("bench: every wide row has a multiple, unless another program is its peer and is missing", async () => {
  for (const [name, cell] of await run([])) {
    assert(multiple.test(cell) || /^skipped: needs (valkey|etcd|sqlite3|wrk)/.test(cell), `${name}: ${cell}`);
  }
});

Deno.test("bench: a wide row without its peer is skipped, and the next one runs", async () => {
  const cells = await run(["election.leader", "repl.get"], { ETCD: "balsa-no-such-command" });
  assertEquals(cells.get("election.leader"), "skipped: needs etcd-server");
  assertMatch(cells.get("repl.get") ?? "", multiple);
});

for (const name of ["node@26.15.1", "bun@1.5.0"]) {
  Deno.test(`bench: wide rows run on ${name}`, async () => {
    const args = ["--yes", "--prefer-offline", name, "-e", "console.log(process.execPath)"];
    const runtime = (await outputOf("npx", args, { cwd: tmpdir() })).trim();
    const rows = ["embedded.get", "denokv.set4kB", "shard.range20"];
    const cells = await run([...rows, "mapreduce.small"], { RUNTIME: runtime });
    for (const row of rows) assertMatch(cells.get(row) ?? "", multiple);
    assertEquals(cells.get("mapreduce.small"), "skipped: needs Deno");
  });
}

Deno.test("bench: wide rows are selected by group or by name, and an unknown name is rejected", () => {
  const selected = selectRows(["mapreduce", "mapreduce.small", "net.get"]);
  assertEquals([...selected], [["net", ["get"]], ["mapreduce", ["small", "large"]]]);
  assertThrows(() => selectRows(["net.nonsense"]), Error, "Cannot run net.nonsense");
});
