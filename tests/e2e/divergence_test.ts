/**
 * A real process whose state differs from that of the others: it ends, and says why.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { nodeCommandLine, toArguments } from "../../shell/process/node_settings.ts";
import { ProcessCluster } from "../support/process_cluster.ts";

Deno.test("a process whose state differs ends within 1,000 entries with a line that says so; the others go on", async () => {
  const script = new URL("./diverging_node.ts", import.meta.url).href;
  await using nodes = ProcessCluster.start({
    commandLine: (settings) =>
      settings.id === "n3"
        ? ["run", "--quiet", "--no-prompt", "--no-config", "--no-lock", "-A", script, ...toArguments(settings)]
        : nodeCommandLine(settings),
  });
  await using clerk = nodes.client();
  let hasEnded = false;
  const ended = nodes.exited("n3").finally(() => hasEnded = true);
  let writes = 0;
  // One at a time, so that each is an entry.
  while (!hasEnded && writes < 1_100) await clerk.put("k", `${writes++}`, { timeoutMs: 20_000 });
  assert(hasEnded, `it was not found out within ${writes} writes`);
  const { code, log: output } = await ended;
  assertEquals(code, 1);
  assertMatch(
    output,
    /error n3 failed: takes no further part: Cannot continue: the replicas' states differ at index \d+/,
  );
  assertMatch(output, /A majority has a different state, so this node stops serving/);
  assertEquals(await clerk.get("stray"), "");
  assertEquals(await clerk.get("k"), `${writes - 1}`);
});
