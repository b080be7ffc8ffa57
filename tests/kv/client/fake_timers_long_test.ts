/** Not a quick test, because those share their globals, and the fakes would capture the timers of the others. */
import { assert } from "@std/assert";
import { stub } from "@std/testing/mock";
import { mock } from "node:test";
import { KvServer } from "../../../mod.ts";

const fakes: Record<string, () => Disposable> = {
  "node:test fakes the timers": () => {
    mock.timers.enable();
    return { [Symbol.dispose]: () => mock.timers.reset() };
  },
  "the global timers and clocks stand still, as with FakeTime": () => {
    const stack = new DisposableStack();
    const [wallMs, monotonicMs] = [Date.now(), performance.now()];
    stack.use(stub(Date, "now", () => wallMs));
    stack.use(stub(performance, "now", () => monotonicMs));
    stack.use(stub(globalThis, "setTimeout", (() => 0) as never));
    return stack;
  },
};

for (const [name, install] of Object.entries(fakes)) {
  Deno.test(`a loop of embedded reads sees another Clerk's write while ${name}`, async () => {
    await using server = await KvServer.inMemory();
    await using reader = server.clerk();
    await using writer = server.clerk();
    await reader.get("flag");
    using _fakes = install();
    for (const width of [1, 2, 300]) {
      const write = writer.put("flag", `${width}`);
      for (let reads = 0, flags: string[] = []; flags[0] !== `${width}`; reads += width) {
        assert(reads < 200_000, "the write is starved");
        flags = await Promise.all(Array.from({ length: width }, () => reader.get("flag")));
      }
      await write;
    }
  });
}
