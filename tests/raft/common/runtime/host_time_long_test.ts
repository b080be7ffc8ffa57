/** Not a quick test, because those share their globals, and the fakes would capture the timers of the others. */
import { assertEquals } from "@std/assert";
import { mock } from "node:test";
import { KvServer, replicate } from "../../../../mod.ts";
import { realClock, sleep } from "../../../../raft/common/ports/clock.ts";
import { ReadSlice } from "../../../../raft/common/async/read_slice.ts";

function fakeTimers() {
  mock.timers.enable();
  return { [Symbol.dispose]: () => mock.timers.reset() };
}

Deno.test("reads get further slices while node:test fakes the timers", async () => {
  using _fakes = fakeTimers();
  const slice = new ReadSlice(realClock);
  const slowRead = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 11);
  // Deno fails a test that waits with nothing scheduled.
  for (let count = 0; count < 3; count++) await slice.runInOrder(slowRead);
  assertEquals(await slice.runInOrder(() => "answer"), "answer");
});

Deno.test("while node:test fakes the timers, each fires once, unless it is cancelled or not due", async () => {
  using _fakes = fakeTimers();
  const fired = [];
  realClock.after(0, () => fired.push("cancelled")).cancel();
  realClock.after(60_000, () => fired.push("late"));
  realClock.after(0, () => fired.push("now"));
  while (fired.length === 0) await sleep(realClock, 0);
  assertEquals(fired, ["now"]);
  mock.timers.tick(60_000);
  assertEquals(fired, ["now", "late"]);
});

const servers = {
  "in memory": () => KvServer.inMemory(),
  "on disk": (dataDir: string) => KvServer.start({ dataDir, listen: "none" }),
  "with a port": (dataDir: string) => KvServer.start({ dataDir, listen: "127.0.0.1:0" }),
};

for (const [name, start] of Object.entries(servers)) {
  Deno.test(`a server ${name} answers its first put while node:test fakes the timers`, async () => {
    await using stack = new AsyncDisposableStack();
    const dataDir = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
    using _fakes = fakeTimers();
    for (const value of ["new", "restarted"]) {
      await using server = await start(dataDir);
      await using clerk = server.clerk();
      await clerk.put("k", value);
      assertEquals(await clerk.get("k"), value);
    }
  });
}

Deno.test("replicate() answers its first call while node:test fakes the timers", async () => {
  await using stack = new AsyncDisposableStack();
  const dataDir = stack.adopt(await Deno.makeTempDir(), (path) => Deno.remove(path, { recursive: true }));
  using _fakes = fakeTimers();
  const commands = { add: (state: { count: number }) => ++state.count };
  await using node = await replicate({ dataDir, listen: "none", state: () => ({ count: 0 }), commands });
  assertEquals(await node.call.add(), 1);
});
