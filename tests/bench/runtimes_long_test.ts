/** Tests that the benchmark can run its nodes on Node and Bun. No speed is asserted. */
import { assert, assertEquals, assertRejects } from "@std/assert";
import { fileURLToPath } from "node:url";
import { oldest } from "../../tools/targets.ts";
import { onDeno, scrape } from "./sections/metrics.ts";
import { callsTable, load } from "./sections/releases.ts";

const root = fileURLToPath(new URL("../..", import.meta.url));

/** Returns the path of the runtime in an npm package. */
async function install(name: string): Promise<string> {
  using stack = new DisposableStack();
  const cwd = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  const args = ["--yes", "--prefer-offline", name, "-e", "console.log(process.execPath)"];
  const { success, stdout, stderr } = await new Deno.Command("npx", { args, cwd }).output();
  assert(success, new TextDecoder().decode(stderr));
  return new TextDecoder().decode(stdout).trim();
}

for (const name of [`node@${oldest.node}`, `bun@${oldest.bun}`]) {
  Deno.test(`bench: every load completes with nodes on ${name}`, async () => {
    const { rows } = await callsTable([await load(name, root, await install(name))], 0.1);
    assertEquals(rows.filter(([, version]) => version === name).length, 5);
  });
}

Deno.test("bench: a Node that cannot load the sources is rejected", async () => {
  const runtime = await install("node@22.10.0");
  await assertRejects(() => load("this code", root, runtime), Error, "set RUNTIME to Node 26 or later");
});

async function quotaMebibytes(command: readonly string[]): Promise<number> {
  return Math.floor((await scrape(command, 2_000)).quotaBytes / 2 ** 20);
}

Deno.test("the same memory limit gives the same quota on Deno, Node and Bun", async () => {
  const inTwoGibibytes = ["sh", "-c", 'ulimit -d 2097152 && exec "$@"', "sh"];
  for (const runtime of [onDeno, [await install(`node@${oldest.node}`)], [await install(`bun@${oldest.bun}`)]]) {
    assertEquals(await quotaMebibytes([...inTwoGibibytes, ...runtime]), 832, runtime[0]);
  }
});

Deno.test("the same heap limit gives the same quota on Deno and Node", async () => {
  const flag = "--max-old-space-size=256";
  assertEquals(await quotaMebibytes([...onDeno, `--v8-flags=${flag}`]), 144);
  assertEquals(await quotaMebibytes([await install(`node@${oldest.node}`), flag]), 144);
});
