import { assert, assertEquals } from "@std/assert";
import { type WaitingWatch, WatchRegistry } from "../../../kv/machine/watch_registry.ts";
import { WatchHistory, type WatchReading, type WatchSelection } from "../../../kv/state/watches.ts";
import type { KvAnswer } from "../../../kv/operations/answers.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { partBytes, WatchMemory } from "../../../kv/machine/watch_memory.ts";
import { ManualClock, settle } from "../../support/manual_clock.ts";

/** A registry whose watches record their answers. */
function registryWith(maxWaiting = 100, maxEvents = 64, memory?: WatchMemory) {
  const history = new WatchHistory({ maxEvents, maxArchiveBytes: 0 });
  const clock = new ManualClock();
  const registry = new WatchRegistry({ history, clock, maxWaiting, memory });
  const answers = new Map<string, WatchReading>();
  const wait = (name: string, selection: WatchSelection, more: Partial<WaitingWatch> = {}): boolean =>
    registry.wait({
      selection,
      from: { index: history.index + 1, offset: 0 },
      waitMs: 1000,
      maxBytes: 1000,
      answer: (answer) => void answers.set(name, answer),
      isWanted: () => true,
      ...more,
    });
  const change = (...keys: string[]): void => {
    history.begin(history.index + 1);
    for (const key of keys) history.changed(key, { value: "v", version: 1, bytes: 1, hash: 0 });
    history.end();
  };
  const answerTo = (name: string): string => {
    const answer = answers.get(name);
    if (answer?.kind !== "changes") return answer?.kind ?? "waits";
    return answer.changes.map(({ index, key }) => `${key}@${index}`).join(" ") + ` then ${answer.index}`;
  };
  return { registry, history, clock, wait, change, answerTo };
}

const key = (name: string): WatchSelection => ({ isPrefix: false, key: name });
const prefix = (name: string): WatchSelection => ({ isPrefix: true, key: name });

Deno.test("WatchRegistry: a watch of a changed key is answered once, with all changes from one turn of the event loop", async () => {
  const { registry, wait, change, answerTo } = registryWith();
  wait("a", key("a"));
  wait("a/", prefix("a/"));
  wait("all", prefix(""));
  wait("b", key("b"));
  wait("longer", prefix("a/1/2/3"));
  change("a/1", "c");
  change("a/2");
  await settle();
  assertEquals(["a", "a/", "all", "b", "longer"].map(answerTo), [
    "waits",
    "a/1@1 a/2@2 then 3",
    "a/1@1 c@1 a/2@2 then 3",
    "waits",
    "waits",
  ]);
  change("b");
  await settle();
  assertEquals([answerTo("b"), answerTo("a"), registry.size], ["b@3 then 4", "waits", 2]);
});

Deno.test("WatchRegistry: a watch without changes gets an empty answer when it times out", async () => {
  const { registry, history, clock, wait, change, answerTo } = registryWith(100, 128);
  wait("quiet", key("quiet"));
  wait("later", key("later"));
  for (let n = 0; n < 20; n++) change("other");
  await clock.advance(900);
  change("later");
  await settle();
  assertEquals(answerTo("later"), "later@21 then 22");
  await clock.advance(200);
  assertEquals([answerTo("quiet"), registry.size, clock.pendingTimers], [" then 22", 0, 0]);
  assertEquals(history.listener, null);
});

Deno.test("WatchRegistry: while other keys change, a watch gets a progress report long before its position is compacted", async () => {
  const { wait, change, answerTo } = registryWith(100, 64);
  wait("quiet", key("quiet"));
  for (let n = 0; n < 15; n++) change("other");
  await settle();
  assertEquals(answerTo("quiet"), "waits");
  change("other");
  await settle();
  assertEquals(answerTo("quiet"), " then 17");
});

Deno.test("WatchRegistry: progress reports go to one watch per millisecond, oldest first, however fast keys change", async () => {
  const { registry, clock, wait, change, answerTo } = registryWith(100, 4);
  for (let at = 0; at < 100; at++) wait(`w${at}`, key("quiet"));
  for (let at = 0; at < 30; at++) {
    change("other");
    await clock.advance(1);
  }
  assertEquals([registry.size, answerTo("w31"), answerTo("w32")], [68, " then 2", "waits"]);
  await clock.advance(70);
  assertEquals([registry.size, answerTo("w99"), clock.pendingTimers], [0, " then 31", 0]);
});

Deno.test("WatchRegistry: thousands of watches neither time out together nor are answered in one turn", async () => {
  const { registry, clock, wait, change } = registryWith(4_000);
  for (let at = 0; at < 4_000; at++) wait("", key("a"), { waitMs: 5_000 });
  for (let passedMs = 0; passedMs < 3_600; passedMs += 200) {
    const before = registry.size;
    await clock.advance(200);
    assert(before - registry.size < 500, `${before - registry.size} timed out after ${passedMs} ms`);
  }
  const before = registry.size;
  change("a");
  await settle();
  assertEquals(before - registry.size, 820);
  await clock.advance(1);
  assertEquals([registry.size, clock.pendingTimers], [0, 0]);
});

Deno.test("WatchRegistry: a cancelled watch gets no answer", async () => {
  const { registry, clock, wait, change, answerTo } = registryWith();
  const cancels: (() => void)[] = [];
  for (const name of ["a", "b"]) wait(name, key(name), { onCancel: (cancel) => void cancels.push(cancel) });
  change("a");
  for (const cancel of [...cancels, ...cancels]) cancel();
  await settle();
  assertEquals([answerTo("a"), answerTo("b"), registry.size, clock.pendingTimers], ["waits", "waits", 0, 0]);
});

Deno.test("WatchRegistry: limits the number of watches, not counting watches of disconnected clients", async () => {
  const { registry, wait, change, answerTo } = registryWith(2);
  let isConnected = true;
  assertEquals(wait("1", key("a"), { isWanted: () => isConnected }), true);
  assertEquals(wait("2", prefix("a")), true);
  assertEquals(wait("3", key("a")), false);
  isConnected = false;
  assertEquals(wait("3", key("a")), true);
  change("a");
  await settle();
  assertEquals([answerTo("1"), answerTo("2"), answerTo("3"), registry.size], ["waits", "a@1 then 2", "a@1 then 2", 0]);
});

Deno.test('WatchRegistry: after the history is cleared, a watch that may have missed changes gets "compacted"', async () => {
  const { history, wait, change, answerTo } = registryWith();
  change("a");
  wait("behind", key("a"));
  wait("future", key("a"), { from: { index: 50, offset: 0 } });
  history.restart(40);
  await settle();
  assertEquals([answerTo("behind"), answerTo("future")], ["compacted", "waits"]);
  history.begin(60);
  history.changed("a", undefined);
  history.end();
  await settle();
  assertEquals(answerTo("future"), "a@60 then 61");
});

Deno.test("WatchRegistry: close answers all watches with their pending changes and the position to resume from, and leaves no timer", async () => {
  const { registry, clock, wait, change, answerTo } = registryWith();
  wait("1", key("a"));
  wait("2", prefix("b"));
  change("c");
  change("a");
  registry.close();
  await settle();
  assertEquals([answerTo("1"), answerTo("2"), clock.pendingTimers], ["a@2 then 3", " then 3", 0]);
});

Deno.test("WatchRegistry: if a command's changes overflow the history, the affected watches get the answer 'compacted'", async () => {
  const { wait, change, answerTo } = registryWith(100, 2);
  for (const name of ["a", "other"]) wait(name, key(name));
  change("a", "b", "c");
  await settle();
  assertEquals(["a", "other"].map(answerTo), ["compacted", " then 2"]);
});

Deno.test("KvMachine: a watch from index 0 waits for new changes, and a watch from an earlier change is answered immediately", async () => {
  const clock = new ManualClock();
  const machine = new KvMachine({ clock, maxEvents: 4, maxArchiveBytes: 0 });
  let sequence = 0;
  const put = (key: string): void =>
    void machine.apply({ kind: "put", key, value: "" }, { sequence: ++sequence, clusterTimeMs: 0 });
  const { waiting } = machine;
  const watch = { kind: "watch", isPrefix: true, key: "", offset: 0, maxBytes: 1000 } as const;
  put("a");
  const known = { kind: "changes", changes: [{ index: 1, key: "a", version: 1, value: "" }], isAll: true } as const;
  assertEquals(waiting.check({ ...watch, index: 1 }), { ...known, index: 2, offset: 0 });
  assertEquals([waiting.check({ ...watch, index: 0 }), waiting.check({ ...watch, index: 2 })], [null, null]);
  const answers: (KvAnswer | null)[] = [];
  const waiter = { waitMs: 1000, answer: (answer: KvAnswer | null) => void answers.push(answer), isWanted: () => true };
  for (const index of [0, 2]) assertEquals(waiting.wait({ ...watch, index }, waiter), true);
  assertEquals(waiting.wait({ kind: "get", key: "a" }, waiter), false, "only watches wait");
  assertEquals(waiting.check({ kind: "get", key: "a" }), null);
  put("b");
  await settle();
  const expected = { kind: "changes", changes: [{ index: 2, key: "b", version: 1, value: "" }], isAll: true } as const;
  assertEquals(answers, [{ ...expected, index: 3, offset: 0 }, { ...expected, index: 3, offset: 0 }]);
  for (const key of ["c", "d", "e"]) put(key);
  assertEquals(waiting.check({ ...watch, index: 1 }), { kind: "compacted", firstIndex: 2 });
});

for (const [bytes, atOnce] of [[100, 50], [2 ** 20, 4]] as const) {
  Deno.test(`WatchRegistry: one turn sends ${bytes} bytes to ${atOnce} of 50 watches`, async () => {
    const { registry, history, clock, wait } = registryWith();
    for (let at = 0; at < 50; at++) wait(`${at}`, key("a"));
    history.begin(1);
    history.changed("a", { value: "v".repeat(bytes), version: 1, bytes, hash: 0 });
    history.end();
    // A progress report must not bypass the pacing.
    registry.reportProgress();
    await settle();
    assertEquals(50 - registry.size, atOnce);
    await clock.advance(0);
    assertEquals(registry.size, 0);
  });
}

Deno.test("WatchRegistry: a watch takes memory for its key, and a refused watch takes none", () => {
  const memory = new WatchMemory(3 * partBytes.alone);
  const { wait } = registryWith(1, 64, memory);
  assertEquals([wait("first", key("abc")), wait("refused", key("abc"))], [true, false]);
  assertEquals([memory.takeWaiting(2 * partBytes.alone - 3), memory.takeWaiting(1)], [true, false]);
});
