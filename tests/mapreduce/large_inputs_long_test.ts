/** `mapreduce run` with many folders, a large file and a hot key. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { type Ended, mapreduce } from "./command.ts";

/** A job in a temporary directory. Its inputs are outside the module's directory, which workers may read anyway. */
class Job implements Disposable {
  readonly #root = Deno.makeTempDirSync();

  constructor(source: string) {
    this.write("code", "job.js", source);
  }

  write(folder: string, name: string, text: string): void {
    Deno.mkdirSync(`${this.#root}/${folder}`, { recursive: true });
    Deno.writeTextFileSync(`${this.#root}/${folder}/${name}`, text);
  }

  run(...flags: string[]): Promise<Ended> {
    const root = this.#root;
    const paths = ["--job", `${root}/code/job.js`, "--input", `${root}/logs/**/*.txt`, "--output", `${root}/out`];
    return mapreduce("run", ...paths, "--coordinators", "1", "--reduces", "1", ...flags);
  }

  get output(): string {
    return Deno.readTextFileSync(`${this.#root}/out/mr-out-0`);
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.#root, { recursive: true });
  }
}

const count = "export const reduce = (_, values) => String([...values].length);";

Deno.test("mapreduce: inputs may be in 5,000 folders", async () => {
  using job = new Job(`export const mapLine = (key) => [{ key, value: "" }]; ${count}`);
  for (let hour = 0; hour < 5_000; hour++) {
    job.write(`logs/day=${Math.floor(hour / 24)}/hour=${hour % 24}`, "0.txt", "a");
  }
  const { code, stderr } = await job.run();
  assertEquals(code, 0, stderr);
  assertEquals(job.output, "a\t5000\n");
});

Deno.test("mapreduce: a large file is split, and keeps its line numbers and their order", async () => {
  using job = new Job(`
    export const independentLines = true;
    export const mapLine = (text, { line }) => [{ key: String(Number(text) === line), value: String(line) }];
    export const reduce = (_, values) => [...values].join();`);
  const numbers = Array.from({ length: 4_000 }, (_, at) => `${at + 1}`);
  job.write("logs", "0.txt", numbers.map((number) => number.padEnd(10_000)).join("\n"));
  const { stdout, stderr } = await job.run();
  assertStringIncludes(stdout, "map 8/8", stderr);
  assertEquals(job.output, `true\t${numbers}\n`);
});

Deno.test("mapreduce: by default, mapLine may remember the header of a large file", async () => {
  using job = new Job(`
    let header = "none";
    export function* mapLine(text, { line }) {
      if (line === 1) header = text;
      else yield { key: header, value: "" };
    }
    ${count}`);
  job.write("logs", "0.txt", `city\n${`${"x".repeat(10_000)}\n`.repeat(4_000)}`);
  const { stdout, stderr } = await job.run();
  assertEquals(job.output, "city\t4000\n", stderr);
  assertStringIncludes(stdout, "map 1/1");
});

Deno.test("mapreduce: a task that fills its heap fails the job after three attempts, and the advice helps", async () => {
  using job = new Job(`export const mapLine = (line) => [{ key: "hot", value: line.padEnd(10_000) }]; ${count}`);
  job.write("logs", "0.txt", Array.from({ length: 16_000 }, (_, at) => at).join("\n"));
  const { code, stderr } = await job.run("--workers", "1");
  assertEquals(code, 1);
  assertMatch(stderr, /reduce task 0 has failed three times, at last with:\n.*ran out of memory/);
  const [advice = ""] = /--heap \w+/.exec(stderr) ?? [];
  assertEquals((await job.run("--workers", "1", ...advice.split(" "))).code, 0);
  assertEquals(job.output, "hot\t16000\n");
});
