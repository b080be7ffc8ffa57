/** The default quotas of real processes, with the flags and permissions that programs and the deployment files give. */
import { assertEquals, assertMatch } from "@std/assert";
import { configFlags } from "../../support/deno_config.ts";
import { testNeeding } from "../../support/requirements.ts";
import { slow } from "../../support/slow.ts";

const mebibyte = 2 ** 20;
const sourceOf = (path: string): string => import.meta.resolve(`../../../${path}`);

/** The process has a heap of 4 GiB, as in a slice of systemd, whose limit V8 does not see. */
const probe = `
  import process from "node:process";
  import { quotaFor } from "${sourceOf("kv/server/quota.ts")}";
  import { StateLimits } from "${sourceOf("raft/replicate/quota.ts")}";
  process.constrainedMemory = () => ${512 * mebibyte};
  console.log(JSON.stringify([quotaFor(), new StateLimits({}).quotaBytes]));`;
const heap = "--max-old-space-size=4096";
const tuned = "--heap-growing-percent=50,--initial-heap-size=192";

/** Returns the quotas of a store and of `replicate()`, in MiB. */
async function quotasWith({ option = "", variable = "", permissions = ["-A"], args = [] as string[] }) {
  const script = `data:text/javascript,${encodeURIComponent(probe)}`;
  const flags = [...await configFlags(), "--no-check", ...permissions, `--v8-flags=${heap},${option || heap}`];
  const { stdout } = await new Deno.Command(Deno.execPath(), {
    args: ["run", ...flags, script, ...args],
    env: { DENO_V8_FLAGS: variable || heap },
    stderr: "inherit",
  }).output();
  return JSON.parse(new TextDecoder().decode(stdout)).map((bytes: number) => Math.floor(bytes / mebibyte));
}

const untunedQuotas = [32, 54];
const tunedQuotas = [64, 169];
const rows = [
  ["no flags", {}, untunedQuotas],
  ["flags on the command line", { option: tuned }, tunedQuotas],
  ["flags in DENO_V8_FLAGS", { variable: tuned, permissions: ["-S", "-R", "-E"] }, tunedQuotas],
  ["flags that it may not read", { option: tuned, variable: tuned, permissions: ["-S", "-R"] }, untunedQuotas],
  ["flags that are the program's arguments", { args: [`--v8-flags=${tuned}`] }, untunedQuotas],
  ["a command line that overrides the variable", { variable: tuned, option: "--heap-growing-percent=700" }, [16, 19]],
] as const;

for (const [name, surroundings, expected] of rows) {
  slow(testNeeding("Linux"))(`default quota: a process of 512 MiB with ${name}`, async () => {
    assertEquals(await quotasWith(surroundings), expected);
  });
}

Deno.test("default quota: the deployment files let a node read its cgroups", async () => {
  for (const file of ["Dockerfile", "balsa.service"]) {
    assertMatch(await Deno.readTextFile(new URL(sourceOf(`docs/deploy/${file}`))), /deno run .*--allow-all/);
  }
});
