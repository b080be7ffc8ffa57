import { assertEquals, assertStrictEquals } from "@std/assert";
import { getEventListeners } from "node:events";
import { anyOf } from "../../../../raft/common/async/signals.ts";

Deno.test("anyOf: takes the reason of the source that is aborted first, and adds no listener", () => {
  for (const isEarly of [false, true]) {
    for (const at of [0, 1]) {
      const sources = [new AbortController(), new AbortController()];
      if (isEarly) sources[at].abort("first");
      const signal = anyOf(sources[0].signal, sources[1].signal);
      assertEquals(sources.flatMap((source) => getEventListeners(source.signal, "abort")), []);
      sources[at].abort("first");
      sources[1 - at].abort("second");
      assertEquals(signal.reason, "first");
    }
  }
});

Deno.test("anyOf: a single source is its own result", () => {
  const { signal } = new AbortController();
  assertStrictEquals(anyOf(signal, undefined), signal);
  assertStrictEquals(anyOf(signal, null), signal);
});

Deno.test("anyOf: all calls share one listener on a polyfill's signal", () => {
  const listeners = [];
  const polyfill = { aborted: false, reason: "why", addEventListener: (_type, listener) => listeners.push(listener) };
  const signals = Array.from({ length: 20 }, () => anyOf(new AbortController().signal, polyfill));
  assertEquals(listeners.length, 1);
  listeners[0]();
  assertEquals(signals.map(({ reason }) => reason), Array(20).fill("why"));
});
