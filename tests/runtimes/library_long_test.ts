/**
 * Tests the library on the runtimes that the README promises. The newest are fetched by tag, so a new version of a
 * runtime can fail these tests without any change here. They share a file, because `npx` must not install one package
 * twice at the same time.
 *
 * - `--filter model:` compares a store of 36,000 keys, a sharded store, `replicate()` and Deno KV's table with a `Map`.
 *   Each runtime writes bytes, and text in many scripts, through two snapshots with default thresholds. Another then
 *   restarts the node and restores its backup. `MODEL_SEED=N` selects other writes.
 * - `--filter quick:` runs the quick tests of `tests/kv` and `tests/raft`, compiled like the npm package.
 *   `RUNTIME_TESTS=PATTERN` selects files. A test whose own code needs Deno is skipped and counted. Any other failure
 *   needs an entry in `quick/exceptions.ts`.
 */
import { assert, assertEquals } from "@std/assert";
import { relative } from "node:path";
import { oldestDeno } from "../../raft/server/open.ts";
import { oldest, rootPath } from "../../tools/targets.ts";
import { freePorts } from "../support/free_ports.ts";
import { testFilesIn } from "../support/test_files.ts";
import { bundleSuites } from "./bundle_suites.ts";
import { subjects } from "./model/subjects.ts";
import { type Exception, exceptions } from "./quick/exceptions.ts";
import { runQuickTests } from "./quick/run_tests.ts";
import type { Outcome } from "./quick/runner.ts";

/** Returns the standard output of a command that must succeed. */
async function run([program = "", ...args]: readonly string[], cwd = rootPath): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(program, { args, cwd }).output();
  const text = new TextDecoder().decode(stdout);
  assert(success, `${program} ${args.join(" ")} failed:\n${text}${new TextDecoder().decode(stderr)}`);
  return text.trim();
}

const commands = new Map<string, string[]>();

/** Fetches a runtime, such as `node@latest`, and returns the command that runs a module on it. */
async function commandOf(runtime: string): Promise<string[]> {
  const known = commands.get(runtime);
  if (known !== undefined) return known;
  const isDeno = runtime.startsWith("deno@");
  const printPath = isDeno ? ["eval", "--no-config", "-p", "Deno.execPath()"] : ["-p", "process.execPath"];
  const program = await run(["npx", "--yes", runtime, ...printPath]);
  console.log(`${runtime} is ${(await run([program, "--version"])).split("\n")[0]}`);
  const command = isDeno ? [program, "run", "--quiet", "-A"] : [program];
  commands.set(runtime, command);
  return command;
}

/** Each runtime reads what the one before it has written. */
const ring = [
  `deno@${oldestDeno}`,
  `node@${oldest.node}`,
  `bun@${oldest.bun}`,
  "deno@latest",
  "node@latest",
  "bun@latest",
];
const seed = Deno.env.get("MODEL_SEED") ?? "1";

for (const [at, writer] of ring.entries()) {
  const reader = ring[(at + 1) % ring.length] ?? "";
  Deno.test(`model: what ${writer} stores survives snapshots, a backup and a restart on ${reader}`, async (test) => {
    using stack = new DisposableStack();
    const work = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
    await Deno.writeTextFile(`${work}/package.json`, '{ "type": "module" }');
    await bundleSuites(["model/program.ts"], work);
    const actions = { write: await commandOf(writer), read: await commandOf(reader) };
    for (const subject of Object.keys(subjects)) {
      await test.step(subject, async () => {
        const cwd = `${work}/${subject}`;
        await Deno.mkdir(cwd);
        const ports = freePorts(4).map(String);
        for (const [action, command] of Object.entries(actions)) {
          const printed = await run([...command, "../program.js", action, subject, seed, ...ports], cwd);
          assertEquals(printed, "The state matches the model");
        }
      });
    }
  });
}

/** More skipped tests than this share suggest that a shared helper has begun to need Deno. */
const maxSkippedShare = 0.08;
/** The same for files that cannot be loaded, whose tests cannot be counted. */
const maxSkippedFiles = 12;

const only = Deno.env.get("RUNTIME_TESTS") ?? "";
const quickFiles = ["tests/kv", "tests/raft"].flatMap((folder) => testFilesIn(rootPath + folder))
  .map((file) => relative(rootPath, file)).filter((file) => new RegExp(only).test(file)).sort();

function covers({ test, error }: Exception, { name, detail }: Outcome): boolean {
  return test.test(name) && error.test(detail);
}

for (const [runtime, accepted] of Object.entries(exceptions)) {
  Deno.test(`quick: the library's tests pass on ${runtime}`, async () => {
    const outcomes = await runQuickTests(await commandOf(runtime), quickFiles);
    const { passed = [], failed = [], skipped = [] } = Object.groupBy(outcomes, ({ result }) => result);
    const unexpected = failed.filter((outcome) => !accepted.some((exception) => covers(exception, outcome)));
    const skippedFiles = skipped.filter(({ name }) => name.endsWith(": (loading)")).map(({ name }) => name);
    const reasons = [...Map.groupBy(skipped, ({ detail }) => detail)].map(([reason, all]) =>
      `${reason} (${all.length})`
    );
    console.log(`${runtime}: ${passed.length} passed, and ${failed.length - unexpected.length} failed as expected`);
    console.log(`Skipped ${skipped.length}, of which ${skippedFiles.length} are files, for ${reasons.join(", ")}`);

    const report = unexpected.map(({ name, detail }) => `${name}\n${detail}`).join("\n\n");
    assert(unexpected.length === 0, `Fix these, or list them in tests/runtimes/quick/exceptions.ts:\n\n${report}`);
    assert(passed.length > 0, "No test ran");
    if (only !== "") return;
    const obsolete = accepted.filter(({ dependsOnTiming }) => !dependsOnTiming).filter((exception) =>
      !failed.some((outcome) => covers(exception, outcome))
    );
    assertEquals(obsolete, [], "These exceptions are no longer needed: remove them");
    assert(skipped.length <= maxSkippedShare * outcomes.length, "Too many tests need Deno: extend the stand-in");
    assert(skippedFiles.length <= maxSkippedFiles, `Too many files need Deno:\n${skippedFiles.join("\n")}`);
  });
}

Deno.test("quick: the runner skips only the tests that need Deno", async () => {
  const outcomes = await runQuickTests(await commandOf("node@latest"), ["tests/runtimes/quick_samples.ts"]);
  assertEquals(outcomes.length, 7);
  for (const { name, result } of outcomes) assertEquals(result, name.split(": ")[1], name);
});
