/**
 * `deno task build:times [FILE]…` runs long test files as the gate does, and records their CPU times in
 * `support/cpu_seconds.json`. By default, it runs the gate's files and those without a time.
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
import { gateTests, listedPath, longTests } from "./support/long_tests.ts";
import { ignoreUserSettings, provideBundles } from "./support/run_environment.ts";
import { testArguments } from "./support/test_arguments.ts";
import { shortRunFlags } from "./support/v8_flags.ts";

const env = { SKIP_SLOW_TESTS: "0", SKIP_QUICK_TESTS: "0", QUICK_TESTS: "1", REQUIRE_PROGRAMS: "1" };

/** Returns the CPU time of a command in seconds, or null if it fails. Its output goes to standard error. */
async function measure(command: readonly string[]): Promise<number | null> {
  // Deno has no call for the times of children. `times` prints user and system times, each as in "1m2.50s".
  const args = ["-c", '"$@" >&2 && LC_ALL=C && times', "sh", ...command];
  const { success, stdout } = await new Deno.Command("sh", { args, env, stderr: "inherit" }).output();
  if (!success) return null;
  const times = [...new TextDecoder().decode(stdout).matchAll(/(\d+)m([\d.]+)s/g)];
  return Math.ceil(times.reduce((sum, [, minutes, seconds]) => sum + 60 * Number(minutes) + Number(seconds), 0));
}

async function main(): Promise<number> {
  const existing = longTests();
  const given = Deno.args.map(listedPath);
  const unknown = given.find((file) => !existing.includes(file));
  if (unknown !== undefined) {
    console.error(`Cannot record ${unknown}: expected an existing file such as tests/types_long_test.ts`);
    return 2;
  }

  const recorded = Object.fromEntries(Object.entries(readCpuSeconds()).filter(([file]) => existing.includes(file)));
  writeCpuSeconds(recorded);
  const files = given.length > 0 ? given : existing.filter((file) => gateTests.includes(file) || !(file in recorded));

  ignoreUserSettings();
  provideBundles();
  const command = [Deno.execPath(), ...await testArguments(), `--v8-flags=${shortRunFlags}`];
  const failed: string[] = [];
  for (const file of files) {
    const seconds = await measure([...command, file]);
    if (seconds === null) {
      failed.push(file);
      continue;
    }
    recorded[file] = seconds;
    writeCpuSeconds(recorded);
    console.log(`Recorded ${seconds} s for ${file}`);
  }
  for (const file of failed) console.log(`Cannot record ${file}: it has failed. See its report above`);
  return failed.length === 0 ? 0 : 1;
}

Deno.exit(await main());
