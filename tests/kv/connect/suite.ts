/**
 * Runs a test file that uses only Deno's API, such as `tests/unit/kv_test.ts` of denoland/deno, against three nodes.
 * Kills the leader every SECONDS seconds. If SECONDS is 0, no leader is killed.
 *
 * Usage: `deno run -A tests/kv/connect/suite.ts SECONDS FILE [FLAGS OF deno test …]`
 *
 * @module
 */
import { environment, Gateway } from "./gateway.ts";

const [seconds = "5", file = "kv_test.ts", ...flags] = Deno.args;
await using gateway = await Gateway.open();
const tests = new Deno.Command(Deno.execPath(), {
  args: [
    "test",
    "--no-check",
    "--unstable-kv",
    "-A",
    "--preload",
    import.meta.resolve("./redirect.ts"),
    ...flags,
    file,
  ],
  env: { ...environment, KV_URL: gateway.url },
}).spawn();
let isFinished = false;
const status = tests.status.finally(() => isFinished = true);
let kills = 0;
while (!isFinished && seconds !== "0") {
  await Promise.race([status, new Promise((resolve) => setTimeout(resolve, Number(seconds) * 1_000))]);
  if (isFinished) break;
  await gateway.killLeader();
  kills++;
}
const { success } = await status;
console.log(`${kills} leaders were killed during the run`);
Deno.exitCode = success ? 0 : 1;
