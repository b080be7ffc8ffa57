/**
 * Tests common mistakes in jobs, with real processes. Each run must end with the correct output or a helpful error
 * message.
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { gzipSync } from "node:zlib";
import { eachLine } from "../../raft/common/encoding/text.ts";
import { freePorts } from "../support/free_ports.ts";
import { mapreduce, mapreduceWithMount } from "./command.ts";
import { JobDirectory } from "./job_runs.ts";

const root = new URL("../../", import.meta.url);
const count = "export const reduce = (_key, values) => String([...values].length);";

/**
 * Writes a job module that consists of `source` and a reduce function that counts values. Returns the module's path.
 */
async function writeJob(directory: JobDirectory, source: string): Promise<string> {
  const path = `${directory.path}/job.ts`;
  await Deno.writeTextFile(path, `${source}\n${count}`);
  return path;
}

/** Starts a process that runs until the returned object is disposed. */
function start(...words: string[]): AsyncDisposable {
  const process = new Deno.Command(Deno.execPath(), {
    args: ["task", "--quiet", "mapreduce", ...words],
    cwd: root,
    stdin: "null",
    stdout: "null",
    stderr: "null",
  }).spawn();
  return {
    async [Symbol.asyncDispose]() {
      process.kill("SIGTERM");
      await process.status;
    },
  };
}

/** Starts a coordinator and a worker that outlive a job. Returns the command-line options for connecting to them. */
function startCluster(directory: JobDirectory, stack: AsyncDisposableStack): string[] {
  const [port = 0] = freePorts(1);
  const servers = `127.0.0.1:${port}`;
  const data = `${directory.path}/c1`;
  stack.use(start("coordinator", "--id", "c1", "--listen", servers, "--peers", `c1=${servers}`, "--data", data));
  stack.use(start("worker", "--servers", servers, "--read", directory.path, "--write", directory.path));
  return ["--servers", servers];
}

Deno.test("mistakes: after a job is edited, a worker that ran the old code produces the new result", async () => {
  await using directory = await JobDirectory.create();
  await using stack = new AsyncDisposableStack();
  const servers = startCluster(directory, stack);
  await directory.writeBooks(1, 10);
  const job = await writeJob(
    directory,
    'import { key } from "./key.ts"; export const map = () => [{ key, value: "" }];',
  );
  for (const key of ["old", "new"]) {
    await Deno.writeTextFile(`${directory.path}/key.ts`, `export const key = "${key}";`);
    const output = `${directory.path}/${key}`;
    const words = ["--job", job, "--input", `${directory.path}/books/*`, "--output", output, "--reduces", "1"];
    const ended = await mapreduce("run", ...words, ...servers);
    assertEquals(ended.code, 0, ended.stderr);
    assertEquals(await Deno.readTextFile(`${output}/mr-out-0`), `${key}\t1\n`);
  }
});

Deno.test("mistakes: a map that hangs is reported and retried, and its worker continues with other tasks", async () => {
  await using directory = await JobDirectory.create();
  await directory.writeBooks(3, 10);
  // Only the first attempt hangs. It creates the `mark` directory and then waits forever. In later attempts `mkdirSync`
  // throws because the directory exists, which skips the wait.
  const mark = `${directory.output}.working/mark`;
  const job = await writeJob(
    directory,
    `export async function map(name) {
       if (name.endsWith("00.txt")) {
         try { Deno.mkdirSync("${mark}"); await new Promise(() => {}); } catch { /* It is there. */ }
       }
       return [{ key: "files", value: name }];
     }`,
  );
  const words = ["--job", job, "--input", `${directory.path}/books/*`, "--output", directory.output];
  const ended = await mapreduce("run", ...words, "--workers", "1", "--lease", "1s");
  assertEquals(ended.code, 0, ended.stderr);
  assertEquals(await directory.outputLines(), ["files\t3"]);
  assertMatch(ended.stderr, /map task 0, attempt 1 by w1-\d+: it has shown no progress for (1000 ms|3 s)/);
});

Deno.test("mistakes: a map with an endless loop fails the job, and the message names the line", async () => {
  await using directory = await JobDirectory.create();
  await Deno.writeTextFile(`${directory.path}/in.txt`, "one\ntwo\nthree\n");
  const job = await writeJob(directory, 'export function mapLine(line) { while (line === "two"); return []; }');
  const words = ["--job", job, "--input", `${directory.path}/in.txt`, "--output", directory.output];
  const ended = await mapreduce("run", ...words, "--lease", "500ms");
  assertEquals([ended.code, ended.stdout], [1, ""]);
  assertMatch(
    ended.stderr,
    /map task 0 has failed three times, at last with:\nit has shown no progress .* in .*in.txt, line 2/,
  );
});

Deno.test("mistakes: 10,000 small gzip files are grouped into a few map tasks", async () => {
  await using directory = await JobDirectory.create();
  await Deno.mkdir(`${directory.path}/logs`);
  for (let file = 0; file < 10_000; file++) {
    await Deno.writeFile(`${directory.path}/logs/${file}.gz`, gzipSync(`GET /${file % 7}\nPUT /x\n`));
  }
  const job = await writeJob(directory, 'export const mapLine = (line) => [{ key: line, value: "" }];');
  const words = ["--job", job, "--input", `${directory.path}/logs/*.gz`, "--output", directory.output];
  const ended = await mapreduce("run", ...words);
  assertEquals(ended.code, 0, ended.stderr);
  assertMatch(ended.stdout, /map 8\/8/);
  const expected = [0, 1, 2, 3, 4, 5, 6].map((path) => `GET /${path}\t${path < 4 ? 1429 : 1428}`);
  assertEquals(await directory.outputLines(), [...expected, "PUT /x\t10000"]);
});

Deno.test({
  name: "mistakes: an output directory that is a mount point is refused before the job starts",
  ignore: Deno.build.os !== "linux",
  async fn() {
    await using directory = await JobDirectory.create();
    await directory.writeBooks(1, 10);
    await Deno.mkdir(directory.output);
    const job = await writeJob(directory, 'export const map = () => { throw new Error("it has begun"); };');
    const words = ["--job", job, "--input", `${directory.path}/books/*`, "--output", directory.output];
    const ended = await mapreduceWithMount(directory.output, "run", ...words);
    assertEquals([ended.code, ended.stdout], [1, ""]);
    assertStringIncludes(
      ended.stderr,
      `if the output directory is a mount point, give --output a directory in it, such as ${directory.output}/out`,
    );
    assertEquals([...Deno.readDirSync(directory.path)].map(({ name }) => name).sort(), ["books", "job.ts", "out"]);
  },
});

Deno.test("mistakes: a comma in an input file's name is accepted, but a comma in the output directory's name is refused before the job starts", async () => {
  await using directory = await JobDirectory.create();
  await Deno.writeTextFile(`${directory.path}/a,b.txt`, "one\n");
  const job = await writeJob(directory, 'export const mapLine = (line) => [{ key: line, value: "" }];');
  const words = ["--job", job, "--input", `${directory.path}/a,b.txt`, "--output"];
  const ended = await mapreduce("run", ...words, directory.output);
  assertEquals(ended.code, 0, ended.stderr);
  assertEquals(await directory.outputLines(), ["one\t1"]);
  const refused = await mapreduce("run", ...words, `${directory.path}/c,d`);
  assertEquals([refused.code, refused.stdout], [1, ""]);
  assertStringIncludes(refused.stderr, "c,d.working/coordinators/c1: there is a comma in its name");
});

Deno.test("mistakes: a run reports when its job has no workers", async () => {
  await using directory = await JobDirectory.create();
  const [port = 0] = freePorts(1);
  const servers = `127.0.0.1:${port}`;
  const data = `${directory.path}/c1`;
  await using _coordinator = start(
    "coordinator",
    "--id",
    "c1",
    "--listen",
    servers,
    "--peers",
    `c1=${servers}`,
    "--data",
    data,
  );
  await directory.writeBooks(1, 10);
  const job = await writeJob(directory, "export const map = () => [];");
  const words = ["--job", job, "--input", `${directory.path}/books/*`, "--output", directory.output];
  const run = new Deno.Command(Deno.execPath(), {
    args: ["task", "--quiet", "mapreduce", "run", ...words, "--servers", servers],
    cwd: root,
    stdin: "null",
    stdout: "null",
    stderr: "piped",
  }).spawn();
  const expected = "the job is waiting for workers: no worker has asked for work";
  let stderr = "";
  // Stop reading at the expected line, because the run would wait forever.
  for await (const line of eachLine(run.stderr)) {
    stderr += `${line}\n`;
    if (line.includes(expected)) break;
  }
  assertStringIncludes(stderr, expected);
  run.kill("SIGTERM");
  await run.status;
});

Deno.test("mistakes: a job's console output is prefixed with the task's name, the job's counters are shown, and dirty input is read", async () => {
  await using directory = await JobDirectory.create();
  await Deno.writeFile(`${directory.path}/in.txt`, new Uint8Array([0x61, 0x0a, 0xff, 0x0a]));
  const job = await writeJob(
    directory,
    `export function mapLine(line, context) {
       console.log("line", context.line, { line });
       context.count("lines");
       return [{ key: line, value: "" }];
     }`,
  );
  const words = ["--job", job, "--input", `${directory.path}/in.txt`, "--output", directory.output, "--keep-logs"];
  const ended = await mapreduce("run", ...words, "--parameter", "dirtyInput=true");
  assertEquals(ended.code, 0, ended.stderr);
  assertEquals(await directory.outputLines(), ["a\t1", "\ufffd\t1"]);
  const lines = ended.stderr.split("\n");
  for (
    const line of [
      `map task 0, attempt 1: line 1 { line: 'a' }`,
      "lines: 2",
    ]
  ) assert(lines.includes(line), `${line}\nis not among\n${ended.stderr}`);
  assertStringIncludes(await Deno.readTextFile(`${directory.output}.logs/workers.log`), "line 1 { line: 'a' }");
});
