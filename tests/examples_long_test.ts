/**
 * Every example in the README and in doc comments is a program. It is type-checked, and run in a separate process
 * against the sources of this checkout.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { avoidingDefaultPort } from "./support/default_port.ts";
import { freePorts } from "./support/free_ports.ts";

const root = new URL("../", import.meta.url);

/** A code block marked `ts`. */
interface Example {
  /** The block's location, as `file:line`. */
  readonly place: string;
  readonly code: string;
}

/** Returns the code blocks in a Markdown file, or in the comments of a source file. */
function examplesIn(path: string, text: string): Example[] {
  const examples: Example[] = [];
  const isSource = path.endsWith(".ts");
  let code: string[] | null = null;
  let firstLine = 0;
  for (const [position, line] of text.split("\n").entries()) {
    const content = isSource ? line.replace(/^\s*\* ?/, "") : line;
    if (code === null) {
      if (/^\s*```ts\b(?! elsewhere)/.test(content) && (!isSource || /^\s*\*/.test(line))) {
        code = [];
        firstLine = position + 1;
      }
    } else if (/^\s*```\s*$/.test(content)) {
      examples.push({ place: `${path}:${firstLine}`, code: code.join("\n") });
      code = null;
    } else code.push(content);
  }
  return examples;
}

async function sourcesIn(folder: string): Promise<string[]> {
  const paths: string[] = [];
  for await (const { name, isDirectory } of Deno.readDir(new URL(folder, root))) {
    if (isDirectory) paths.push(...await sourcesIn(`${folder}${name}/`));
    else if (name.endsWith(".ts")) paths.push(`${folder}${name}`);
  }
  return paths.sort();
}

/**
 * Runs a `deno` command on programs named 0.ts, 1.ts, …, in an empty directory whose import map has only this package.
 */
async function deno(command: readonly string[], programs: readonly string[]): Promise<{ code: number; text: string }> {
  const directory = await Deno.makeTempDir({ prefix: "balsa-example-" });
  try {
    const { exports, compilerOptions } = JSON.parse(await Deno.readTextFile(new URL("deno.json", root)));
    const imports = Object.fromEntries(
      Object.entries(exports).map(([name, path]) => [`@balsa/balsa${name.slice(1)}`, new URL(String(path), root).href]),
    );
    await Deno.writeTextFile(`${directory}/deno.json`, JSON.stringify({ imports, compilerOptions, lock: false }));
    for (const [index, code] of programs.entries()) await Deno.writeTextFile(`${directory}/${index}.ts`, code);
    const args = [...command, ...programs.keys().map((index) => `${index}.ts`)];
    // An example's temporary files are removed together with this directory.
    const env = { NO_COLOR: "1", TMPDIR: directory };
    const output = await new Deno.Command(Deno.execPath(), { args, cwd: directory, env }).output();
    const decoder = new TextDecoder();
    return { code: output.code, text: decoder.decode(output.stdout) + decoder.decode(output.stderr) };
  } finally {
    await Deno.remove(directory, { recursive: true });
  }
}

/** Type-checks all programs in one run, because a separate run for each would load the whole package again. */
function check(programs: readonly string[]): Promise<{ code: number; text: string }> {
  return deno(["check", "--quiet"], programs);
}

function run(program: string): Promise<{ code: number; text: string }> {
  return deno(["run", "--quiet", "--no-check", "-A"], [program]);
}

const folders = ["raft/", "kv/", "mapreduce/", "tests/linearizability/"];
const paths = ["README.md", "mod.ts", ...(await Promise.all(folders.map(sourcesIn))).flat()];
const examples: Example[] = [];
for (const path of paths) {
  for (const { place, code } of examplesIn(path, await Deno.readTextFile(new URL(path, root)))) {
    // An example in a module that is not exported uses relative imports. Make them absolute, because the example runs
    // in another directory.
    examples.push({ place, code: code.replaceAll('from "./', `from "${new URL("./", new URL(path, root)).href}`) });
  }
}

Deno.test("examples: extraction finds the known examples", () => {
  for (const start of ["README.md", "raft/mod.ts", "kv/client/clerk.ts", "mapreduce/mod.ts"]) {
    assert(examples.some(({ place }) => place.startsWith(start)), `no example in ${start}`);
  }
  assertEquals(examplesIn("x.ts", "/**\n * ```ts\n * a();\n *\n * b();\n * ```\n */"), [{
    place: "x.ts:2",
    code: "a();\n\nb();",
  }]);
});

Deno.test("examples: a failing example is detected", async () => {
  assertEquals((await run("throw new Error('planted')")).code, 1);
  assertEquals((await check(["export {};", "const text: string = 1; console.log(text)"])).code, 1);
});

/** Guides whose programs are type-checked here. `e2e/guides/guides_long_test.ts` runs them. */
const guides = [
  "docs/start.md",
  "docs/store.md",
  "docs/locks.md",
  "docs/queues.md",
  "docs/state_machine.md",
  "docs/raft.md",
  "docs/labs.md",
];

Deno.test("examples: all of them type-check", async () => {
  const all = [...examples, ...guides.flatMap((path) => examplesIn(path, Deno.readTextFileSync(new URL(path, root))))];
  const { code, text } = await check(all.map((example) => example.code));
  assertEquals(code, 0, `${text}\n${all.map(({ place }, index) => `${index}.ts is ${place}`).join("\n")}`);
});

/** Replaces an example's fixed ports, which may be in use here, with ports from `free`. */
function withFreePorts(code: string, free: (count: number) => readonly number[] = freePorts): string {
  const address = /(?<=127\.0\.0\.1:)[1-9]\d{3,4}/g;
  const named = [...new Set(code.match(address))];
  const ports = free(named.length);
  return code.replace(address, (port) => `${ports[named.indexOf(port)]}`);
}

Deno.test("examples: ports are replaced consistently, even if a new port number already occurs in the code", () => {
  const code = "127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7001 127.0.0.1:0";
  const free = (count: number): number[] => [7002, 7003].slice(0, count);
  assertEquals(withFreePorts(code, free), "127.0.0.1:7002 127.0.0.1:7003 127.0.0.1:7002 127.0.0.1:0");
});

for (const { place, code } of examples) {
  Deno.test(`example ${place}`, async () => {
    const result = await run(withFreePorts(avoidingDefaultPort(code)));
    assertEquals(result.code, 0, result.text);
  });
}
