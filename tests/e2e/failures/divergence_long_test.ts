/**
 * A real process exits and logs the reason if its state diverges from the state of its peers.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { nodeCommandLine, toArguments } from "../../../shell/process/node_settings.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";

Deno.test("a process whose state diverges exits within 1,000 entries and logs why, while the other nodes keep serving", async () => {
  const script = new URL("./diverging_node.ts", import.meta.url).href;
  await using nodes = ProcessCluster.start({
    commandLine: (settings) =>
      settings.id === "n3"
        ? ["run", "--quiet", "--no-prompt", "--no-config", "--no-lock", "-A", script, ...toArguments(settings)]
        : nodeCommandLine(settings),
  });
  await using clerk = nodes.client();
  let hasExited = false;
  const exited = nodes.exited("n3").finally(() => hasExited = true);
  let writes = 0;
  // Write sequentially, so that each put gets its own log entry.
  while (!hasExited && writes < 1_100) await clerk.put("k", `${writes++}`, { timeoutMs: 20_000 });
  assert(hasExited, `the divergence was not detected within ${writes} writes`);
  const { code, log: output } = await exited;
  assertEquals(code, 1);
  assertMatch(
    output,
    /error n3 failed: has stopped after a failure: Cannot continue: the replicas' states differ at index \d+/,
  );
  assertMatch(output, /A majority has a different state, so this node stops serving/);
  assertEquals(await clerk.get("stray"), "");
  assertEquals(await clerk.get("k"), `${writes - 1}`);
});
