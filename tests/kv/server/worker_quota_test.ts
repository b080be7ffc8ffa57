/** The default quota of a store in a worker, whose heap limit is mostly its young generation. */
import { assertEquals, assertMatch } from "@std/assert";
import { configFlags } from "../../support/deno_config.ts";
import { slow } from "../../support/slow.ts";
import { Subprocess } from "../../support/subprocess.ts";

slow.test("quota: in a worker, a new store fits the old generation, and an existing one keeps that of 0.10.0", async () => {
  const script = import.meta.resolve("./worker_quota_probe.ts");
  await using probe = new Subprocess([Deno.execPath(), "run", "-qA", ...await configFlags(), script]);
  assertEquals(await probe.exit(), 0, probe.printed);
  assertMatch(probe.output, /^The quota is 28\.7 MiB, .*; an existing store keeps a quota of up to 86\.3 MiB$/m);
});
