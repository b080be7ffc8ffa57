/** The adaptive limit on the work in flight. */
import { assertEquals } from "@std/assert";
import { Window, windowThresholds } from "../../../../raft/rsm/service/window.ts";

Deno.test("window: admits one request however small it is, and stays below its maximum", () => {
  const window = new Window();
  window.resize(0);
  assertEquals([window.isOpen, window.add(100), window.isOpen], [true, 100, false]);
  window.resize(Infinity);
  assertEquals([window.limit, window.isOpen, window.add(50)], [windowThresholds.max, true, 150]);
});

Deno.test("window: grows to what fits the target, at most to twice the load, and never shrinks by growing", () => {
  const limitAfter = (load: number, tookMs: number): number => {
    const window = new Window();
    window.resize(100);
    window.grow(load, tookMs, 300);
    return window.limit;
  };
  assertEquals(
    [limitAfter(100, 200), limitAfter(100, 0), limitAfter(10, 1), limitAfter(100, 900)],
    [150, 200, 100, 100],
  );
});
