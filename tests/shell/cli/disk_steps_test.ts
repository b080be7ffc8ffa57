/** Tests the steps that `balsa disk` prints for a node that was alone. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { cpSync } from "node:fs";
import { KvServer } from "../../../mod.ts";
import { freePorts } from "../../support/free_ports.ts";
import { slow } from "../../support/slow.ts";
import { run, StoppedStore } from "./stopped_store.ts";

for (const [command, ...flags] of [["recover", "--accept-loss"], ["adopt"]]) {
  slow.test(`disk ${command}: nobody is advised to join a store without a port`, async () => {
    using store = new StoppedStore();
    await store.create();
    const dataDir = `${store.root}/copy`;
    cpSync(store.dataDir, dataDir, { recursive: true });

    const { results } = await run(["disk", command, dataDir, ...flags]);
    assertEquals(results.split("\n").at(-1), "Next: start n1 as before.");

    await using server = await KvServer.start({ dataDir, listen: "none" });
    await using clerk = server.clerk();
    assertEquals(await clerk.get("color"), "blue");
  });
}

slow.test("disk recover: other nodes are advised to join a store at its port", async () => {
  using store = new StoppedStore();
  const listen = `127.0.0.1:${freePorts(1)[0]}`;
  await store.create({ listen });
  const { results } = await run(["disk", "recover", store.dataDir, "--accept-loss"]);
  assertStringIncludes(results, `\`--join ${listen}\``);
});
