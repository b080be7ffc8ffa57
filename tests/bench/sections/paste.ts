/**
 * Measures how long the prompt takes to answer a pasted value, on a pseudo-terminal.
 *
 * @module
 */
import { maxValueBytes } from "../../../kv/limits.ts";
import { balsa } from "../../support/machines.ts";
import { shellCommand, Terminal } from "../../support/terminal.ts";
import { cpuMsOf } from "../load.ts";
import type { Findings } from "../report.ts";

const shapes = { "one line": "x", "lines of 80": `${"x".repeat(79)}\r` };
const ok = /ok\nbalsa> $/;
/** Clear of the default ports, and of the tests' blocks. Busy ports are skipped. */
const firstPort = 4111;

export async function paste(): Promise<Findings> {
  const directory = await Deno.makeTempDir();
  const start = shellCommand([Deno.execPath(), ...balsa, "start", "--data", directory, "--port", `${firstPort}`]);
  await using terminal = new Terminal(`stty cols 100 rows 24 && echo pid $$ && exec ${start}`, directory);
  const [, pid] = await terminal.type("", /pid (\d+)[^]*balsa> $/) ?? [];
  const pids = [Number(pid)];
  await terminal.type("put warm up\r", ok);
  const rows: (string | number)[][] = [];
  for (const length of [20_000, maxValueBytes]) {
    for (const [shape, pattern] of Object.entries(shapes)) {
      const startCpuMs = cpuMsOf(pids);
      const startMs = performance.now();
      await terminal.type(`put pasted "${"".padEnd(length, pattern)}"\r`, ok);
      rows.push([shape, length, performance.now() - startMs, cpuMsOf(pids) - startCpuMs]);
    }
  }
  await terminal.exit();
  return {
    tables: [{
      title: "Pastes at the prompt",
      note: "from the first character of a put to its answer; the CPU time is the shell's",
      columns: ["value", "characters", "wall ms", "CPU ms"],
      rows,
    }],
    charts: [],
  };
}
