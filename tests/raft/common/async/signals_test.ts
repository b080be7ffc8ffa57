import { assertEquals, assertRejects, assertStrictEquals } from "@std/assert";
import { getEventListeners } from "node:events";
import { anyOf, callSignal, iteratorSignal, whileListening } from "../../../../raft/common/async/signals.ts";

const listenersOf = (signal: AbortSignal) => getEventListeners(signal, "abort").length;

for (
  const [name, combine] of Object.entries({
    anyOf,
    iteratorSignal,
    callSignal: (...all) => callSignal(...all).signal,
  })
) {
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

Deno.test("iteratorSignal: listens until its last request in flight has ended, even by failing", async () => {
  const outer = new AbortController();
  const signal = iteratorSignal(new AbortController().signal, outer.signal);
  const { promise, reject } = Promise.withResolvers();
  const slower = whileListening(signal, () => promise);
  await whileListening(signal, () => Promise.resolve());
  assertEquals(listenersOf(outer.signal), 1);
  reject(new Error("failed"));
  await assertRejects(() => slower, Error, "failed");
  assertEquals(listenersOf(outer.signal), 0);

  outer.abort("between two requests");
  assertEquals(await whileListening(signal, () => Promise.resolve(signal.reason)), "between two requests");
});
