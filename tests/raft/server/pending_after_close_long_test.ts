/** Tests that `close()` leaves nothing for Deno's sanitizers, when slow turns make local deliveries pause. */
import { stub } from "@std/testing/mock";
import { KvServer, replicate } from "../../../mod.ts";
import { realClock, type Timer } from "../../../raft/common/ports/clock.ts";
import { realTime } from "../../../raft/common/runtime/host_time.ts";
import { assertEquals } from "@std/assert";

const programs = {
  async "the Clerk closes first"(options) {
    await using server = await KvServer.start(options);
    await using clerk = server.clerk();
    await clerk.put("a", "1");
  },
  async "the server closes first"(options) {
    const server = await KvServer.start(options);
    await using clerk = server.clerk();
    await clerk.put("a", "1");
    await server.close();
  },
  async replicate(options) {
    await using app = await replicate({ ...options, state: () => ({ n: 0 }), commands: { add: (state) => ++state.n } });
    await app.call.add();
  },
};

for (const [name, run] of Object.entries(programs)) {
  Deno.test(`close: nothing is pending (${name})`, { sanitizeOps: true, sanitizeResources: true }, async () => {
    let nowMs = 0;
    let pauses = 0;
    using _slowTurns = stub(realTime, "nowMs", () => nowMs += 20);
    // The pause outlasts the closing of the files, as on a busy machine.
    using _longPauses = stub(realTime, "afterPause", (resume) => {
      pauses++;
      setTimeout(() => {
        pauses--;
        resume();
      }, 50);
    });
    const dataDir = Deno.makeTempDirSync();
    using _cleanup = { [Symbol.dispose]: () => Deno.removeSync(dataDir, { recursive: true }) };
    await run({ dataDir, listen: "127.0.0.1:0", onEvent() {} });
    assertEquals(pauses, 0);
  });
}

Deno.test("close: no timer is pending after an in-memory server and its Clerk", async () => {
  const timers = new Set<Timer>();
  const after = (delayMs: number, callback: () => void): Timer => {
    const timer = realClock.after(delayMs, () => {
      timers.delete(timer);
      callback();
    });
    timers.add(timer);
    return {
      cancel() {
        timers.delete(timer);
        timer.cancel();
      },
    };
  };
  {
    await using server = await KvServer.inMemory({ clock: { ...realClock, after } });
    await using clerk = server.clerk();
    await clerk.put("a", "1");
  }
  assertEquals(timers.size, 0);
});
