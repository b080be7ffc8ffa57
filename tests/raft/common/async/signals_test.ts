import { assertEquals, assertLess, assertStrictEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { getEventListeners } from "node:events";
import { anyOf, callSignal } from "../../../../raft/common/async/signals.ts";

const listenersOf = (signal: AbortSignal) => getEventListeners(signal, "abort").length;

for (const [name, combine] of Object.entries({ anyOf, callSignal: (...all) => callSignal(...all).signal })) {
  Deno.test(`${name}: takes the reason of the source that is aborted first, and leaves the other`, () => {
    for (const isEarly of [false, true]) {
      for (const at of [0, 1]) {
        const sources = [new AbortController(), new AbortController()];
        if (isEarly) sources[at].abort("first");
        const signal = combine(sources[0].signal, sources[1].signal);
        sources[at].abort("first");
        assertEquals([signal.reason, sources.map((source) => listenersOf(source.signal))], ["first", [0, 0]]);
      }
    }
  });

  Deno.test(`${name}: many signals share one listener, which reaches those that remain`, () => {
    const outer = new AbortController();
    const owners = Array.from({ length: 200 }, () => new AbortController());
    const signals = owners.map((own) => combine(own.signal, outer.signal));
    owners[0].abort("own");
    assertEquals(listenersOf(outer.signal), 1);
    outer.abort("outer");
    assertEquals(signals.map(({ reason }) => reason), ["own", ...Array(199).fill("outer")]);
  });

  Deno.test(`${name}: a single source is its own result`, () => {
    const { signal } = new AbortController();
    assertStrictEquals(combine(signal, undefined), signal);
    assertStrictEquals(combine(signal, null), signal);
  });
}

Deno.test("callSignal: disposal detaches it without an abort", () => {
  const sources = [new AbortController(), new AbortController()];
  const call = callSignal(sources[0].signal, sources[1].signal);
  call[Symbol.dispose]();
  assertEquals(sources.map(({ signal }) => listenersOf(signal)), [0, 0]);
  sources[1].abort();
  assertEquals(call.signal.aborted, false);
});

Deno.test("anyOf: a long-lived source forgets the signals that were collected", () => {
  const outer = new AbortController();
  let visits = 0;
  using _collected = stub(WeakRef.prototype, "deref", () => void visits++);
  for (let count = 0; count < 1_000; count++) anyOf(new AbortController().signal, outer.signal);
  visits = 0;
  outer.abort();
  assertLess(visits, 100);
});
