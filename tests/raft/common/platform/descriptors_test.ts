import { assert, assertEquals } from "@std/assert";
import { testNeeding } from "../../../support/requirements.ts";

/** Returns what a process without access to `/proc` finds under a limit on open files. */
async function countUnder(limit: number): Promise<number> {
  const module = new URL("../../../../raft/common/platform/descriptors.ts", import.meta.url);
  const program = `import { freeDescriptors } from "${module}"; console.log(String(freeDescriptors(".", 20_000)));`;
  const script = `ulimit -n ${limit} && echo "$1" | "$0" run -q --no-config --no-prompt --allow-read=. -`;
  const { stdout } = await new Deno.Command("sh", { args: ["-c", script, Deno.execPath(), program] }).output();
  return parseFloat(new TextDecoder().decode(stdout));
}

testNeeding("sh")("without /proc, a low limit on open files is found, and counting stops at 1,024", async () => {
  const free = await countUnder(1_024);
  assert(free > 900 && free < 1_024, `${free} descriptors`);
  assertEquals(await countUnder(1_200), Infinity);
});
