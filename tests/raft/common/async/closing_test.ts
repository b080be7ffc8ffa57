/** Several callers close one resource. */
import { assertEquals, assertRejects } from "@std/assert";
import { Closing } from "../../../../raft/common/async/closing.ts";

Deno.test("Closing: a close from within the close does not run it again", async () => {
  const closing = new Closing();
  let runs = 0;
  const close = (): Promise<void> => {
    if (++runs === 1) void closing.run(close);
    return Promise.resolve();
  };
  await closing.run(close);
  await closing.run(close);
  assertEquals(runs, 1);
});

Deno.test("Closing: only the first caller gets a failure, and the next one finishes the close", async () => {
  const closing = new Closing();
  let runs = 0;
  const close = () => ++runs === 1 ? Promise.reject(new Error("broken disk")) : Promise.resolve();
  await Promise.all([
    assertRejects(() => closing.run(close), Error, "broken disk"),
    closing.run(close),
    closing.run(close),
  ]);
  assertEquals(runs, 2);
});
