/** Not a quick test, because those share their globals, and the fakes would capture the timers of the others. */
import { mock } from "node:test";
import { deliverLater } from "../../../../raft/common/platform/delivery_queue.ts";

for (const apis of [["setTimeout", "setImmediate"], ["setTimeout"]]) {
  Deno.test(`deliveries continue while node:test fakes ${apis.join(" and ")}, and afterwards`, async () => {
    mock.timers.enable({ apis });
    for (let count = 0; count < 3; count++) {
      // Deno fails a test that waits with nothing scheduled.
      await new Promise(deliverLater);
      // A slow turn makes the deliveries pause.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 11);
    }
    mock.timers.reset();
    await new Promise(deliverLater);
  });
}
