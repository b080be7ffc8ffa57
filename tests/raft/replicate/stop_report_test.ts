import { assertEquals, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { MemoryPlatform, replicate } from "../../../mod.ts";
import { until } from "../../support/until.ts";

const cases = [
  { name: "is printed if nothing listens", listeners: {}, reports: 1 },
  { name: "is left to onStopped", listeners: { onStopped() {} }, reports: 0 },
  { name: "is left to onEvent", listeners: { onEvent() {} }, reports: 0 },
];

for (const { name, listeners, reports } of cases) {
  Deno.test(`replicate: a node's failure ${name}`, async () => {
    const lines: string[] = [];
    using _error = stub(console, "error", (line: string) => void lines.push(line));
    const platform = new MemoryPlatform();
    const file = await platform.fileSystem("other").open("file", { create: true });
    const listen = "127.0.0.1:7001";
    const options = { id: "n1", listen, peers: { n1: listen }, dataDir: "data", platform, ...listeners };
    await using node = await replicate({
      ...options,
      state: () => ({ count: 0 }),
      commands: { add: (state) => ++state.count },
    });
    await node.call.add();
    let hasFailed = false;
    using _brokenSync = stub(Object.getPrototypeOf(file), "sync", () => {
      hasFailed = true;
      return Promise.reject(new Error("broken disk"));
    });
    const failed = assertRejects(() => node.call.add());
    await until("the sync to fail", () => hasFailed);
    await node.close();
    await failed;
    assertEquals(lines.filter((line) => line === "Node n1 has stopped:").length, reports);
  });
}
