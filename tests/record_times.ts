/**
 * `deno task build:times [FILE | checks | quick | slow]…` runs long test files or other parts of the gate as `.ci/run`
 * does, and records their CPU times in `support/cpu_seconds.json`. By default, it runs the whole gate, and the files
 * without a time.
 *
 * Each time is written at once, so an interrupted run keeps its results. A file that fails, or lacks a program, keeps
 * its old time; `.ci/run build:times` installs the programs. Files that are gone are removed.
 *
 * A time includes the descendants of the test's process, except those for which no parent waits, as when a browser
 * is killed.
 *
 * @module
 */
import { readCpuSeconds, writeCpuSeconds } from "./support/cpu_seconds.ts";
import { gateTasks, gateTests, listedPath, longTests } from "./support/long_tests.ts";
import { ignoreUserSettings, provideBundles } from "./support/run_environment.ts";
import { testArguments } from "./support/test_arguments.ts";
import { shortRunFlags } from "./support/v8_flags.ts";

/** Returns the CPU time of a command in seconds, or null if it fails. Its output goes to standard error. */
async function measure(command: readonly string[], variables: Record<string, string>): Promise<number | null> {
  // Deno has no call for the times of children. `times` prints user and system times, each as in "1m2.50s".
  const args = ["-c", '"$@" >&2 && LC_ALL=C && times', "sh", ...command];
  const env = { ...variables, REQUIRE_PROGRAMS: "1" };
  const { success, stdout } = await new Deno.Command("sh", { args, env, stderr: "inherit" }).output();
  if (!success) return null;
  const times = [...new TextDecoder().decode(stdout).matchAll(/(\d+)m([\d.]+)s/g)];
  return Math.ceil(times.reduce((sum, [, minutes, seconds]) => sum + 60 * Number(minutes) + Number(seconds), 0));
}

async function measureFile(file: string): Promise<number | null> {
  const command = [Deno.execPath(), ...await testArguments(), `--v8-flags=${shortRunFlags}`, file];
  return await measure(command, { SKIP_SLOW_TESTS: "0", SKIP_QUICK_TESTS: "0", QUICK_TESTS: "1" });
}

/** Starts with an empty cache, as CI does. With a full one, the checks take almost no time. */
async function measureTask(args: readonly string[]): Promise<number | null> {
  using stack = new DisposableStack();
  const cache = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  return await measure([Deno.execPath(), "task", ...args], { ALL_ROUNDS: "1", DENO_DIR: cache });
}

async function main(): Promise<number> {
  const existing = [...Object.keys(gateTasks), ...longTests()];
  const given = Deno.args.map(listedPath);
  const unknown = given.find((file) => !existing.includes(file));
  if (unknown !== undefined) {
    console.error(`Cannot record ${unknown}: expected checks, quick, slow, or a file such as tests/types_long_test.ts`);
    return 2;
  }

  const recorded = Object.fromEntries(Object.entries(readCpuSeconds()).filter(([file]) => existing.includes(file)));
  writeCpuSeconds(recorded);
  const isDue = (part: string): boolean => part in gateTasks || gateTests.includes(part) || !(part in recorded);
  const parts = given.length > 0 ? given : existing.filter(isDue);

  ignoreUserSettings();
  provideBundles();
  const failed: string[] = [];
  for (const part of parts) {
    const task = gateTasks[part];
    const seconds = await (task === undefined ? measureFile(part) : measureTask(task));
    if (seconds === null) {
      failed.push(part);
      continue;
    }
    recorded[part] = seconds;
    writeCpuSeconds(recorded);
    console.log(`Recorded ${seconds} s for ${part}`);
  }
  for (const part of failed) console.log(`Cannot record ${part}: it has failed. See its report above`);
  return failed.length === 0 ? 0 : 1;
}

Deno.exit(await main());
