/** The globals belong to the program. */
import { assertEquals } from "@std/assert";
import { configFlags } from "../../../support/deno_config.ts";
import { slow } from "../../../support/slow.ts";
import { Subprocess } from "../../../support/subprocess.ts";

slow.test("ordinary use changes no global, in the main thread or in a web worker", async () => {
  const script = import.meta.resolve("./globals_probe.ts");
  await using probe = new Subprocess([Deno.execPath(), "run", "-qA", ...await configFlags(), script]);
  assertEquals(await probe.exit(), 0, probe.printed);
  assertEquals(probe.output, "[]\n[]\n");
});
