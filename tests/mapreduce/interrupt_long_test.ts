/**
 * Tests that an interrupted run exits promptly, even while the job's code is busy, and leaves no output or processes
 * behind.
 */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { eachLine } from "../../raft/common/encoding/text.ts";
import { until } from "../support/until.ts";
import { JobDirectory } from "./job_runs.ts";
import { processesWith } from "../support/processes.ts";
import { configFlags } from "../support/deno_config.ts";

const main = new URL("../../shell/main.ts", import.meta.url).href;
const root = new URL("../../", import.meta.url);

/** Starts a run whose map function has this body, and sends the signal once a map task is running. */
async function interrupted(directory: JobDirectory, body: string, signal: Deno.Signal) {
  await directory.writeBooks(2, 10);
  const job = `${directory.path}/job.ts`;
  // The job creates this file to signal that its map function has started.
  const begun = `${directory.output}.working/begun`;
  await Deno.writeTextFile(
    job,
    `export async function map() { Deno.writeTextFileSync("${begun}", ""); ${body} } export const reduce = () => "x";`,
  );
  const options = await configFlags("shell");
  const args = ["run", "--quiet", ...options, "-A", main, "mapreduce", "run", "--job", job];
  const process = new Deno.Command(Deno.execPath(), {
    args: [...args, "--input", `${directory.path}/books/*.txt`, "--output", directory.output],
    cwd: root,
    stdin: "null",
    stdout: "null",
    stderr: "piped",
    env: { NO_COLOR: "1" },
  }).spawn();
  const lines: string[] = [];
  const stderrRead = (async () => {
    for await (const line of eachLine(process.stderr)) lines.push(line);
  })();
  await until("a map task", () => Deno.stat(begun).then(() => true, () => false));
  process.kill(signal);
  const { code } = await process.status;
  await stderrRead;
  return { code, lastLine: lines.at(-1) ?? "" };
}

const cases = [
  { signal: "SIGINT", code: 130, what: "waits forever", body: "await new Promise(() => {});" },
  { signal: "SIGTERM", code: 143, what: "blocks the thread", body: "for (;;);" },
  { signal: "SIGHUP", code: 129, what: "waits forever", body: "await new Promise(() => {});" },
] as const;

for (const { signal, code, what, body } of cases) {
  Deno.test(`interrupt: ${signal} ends the run and leaves no output when the map function ${what}`, async () => {
    await using directory = await JobDirectory.create();
    const ended = await interrupted(directory, body, signal);
    assertEquals(ended.code, code);
    assertStringIncludes(ended.lastLine, "Interrupted: no output was written");
    assertEquals([...Deno.readDirSync(directory.path)].map(({ name }) => name).sort(), ["books", "job.ts"]);
    if (Deno.build.os === "linux") assertEquals(processesWith(directory.path), []);
  });
}

Deno.test("interrupt: killing a run also ends its child processes, and leaves no output", async () => {
  await using directory = await JobDirectory.create();
  await interrupted(directory, "await new Promise(() => {});", "SIGKILL");
  if (Deno.build.os === "linux") {
    await until("the end of the run's child processes", () => processesWith(directory.path).length === 0);
  }
  const left = [...Deno.readDirSync(directory.path)].map(({ name }) => name).sort();
  assertEquals(left, ["books", "job.ts", "out.working"]);
});
