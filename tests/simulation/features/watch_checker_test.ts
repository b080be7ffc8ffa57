/** The watch checker detects wrong event sequences and accepts correct ones. */
import { assertEquals } from "@std/assert";
import type { WatchEvent } from "../../../kv/client/watches/watch.ts";
import type { KeyWrite } from "../../../kv/operations/steps.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { WatchChecker } from "./watch_checker.ts";
import { WatchTruth } from "./watch_truth.ts";

function put(key: string, value: string, version: number, index: number, isLast = true): WatchEvent {
  return { kind: "put", key, value, version, index, isLast };
}

function deleted(key: string, index: number, isLast = true): WatchEvent {
  return { kind: "delete", key, index, isLast };
}

/** A checker for the prefix "w/", on a machine that has executed a few commands. */
function checker(): WatchChecker {
  const machine = new KvMachine();
  const truth = new WatchTruth("w/");
  const execute = (sequence: number, then: readonly KeyWrite[]): void => {
    const operation = { kind: "transaction", comparisons: [], then, else: [] } as const;
    machine.apply(operation, { sequence, clusterTimeMs: 1 });
    truth.executed(machine, sequence);
  };
  execute(3, [{ kind: "put", key: "w/a", value: "1" }]);
  execute(4, [{ kind: "put", key: "other", value: "1" }]);
  execute(5, [{ kind: "append", key: "w/a", value: "2" }, { kind: "put", key: "w/b", value: "3" }]);
  execute(6, [{ kind: "delete", key: "w/a" }]);
  // A second replica executes one of the commands later. `truth` must ignore this repetition.
  truth.executed(new KvMachine(), 3);
  const made = new WatchChecker(truth, (key) => key.startsWith("w/"));
  made.begin(3);
  return made;
}

const all = [put("w/a", "1", 1, 3), put("w/a", "12", 2, 5, false), put("w/b", "3", 1, 5), deleted("w/a", 6)];

/** The checker's result for each event. */
function found(events: readonly WatchEvent[], watcher = checker()): (string | null)[] {
  return events.map((event) => watcher.check(event));
}

Deno.test("all changes, once each and in order, are accepted", () => {
  const watcher = checker();
  assertEquals(watcher.isUpToDate, false);
  assertEquals(found(all, watcher), [null, null, null, null]);
  assertEquals([watcher.isUpToDate, watcher.position], [true, 7]);
});

Deno.test("a snapshot replaces the changes before it", () => {
  const entries = [{ key: "w/a", value: "12", version: 2 }, { key: "w/b", value: "3", version: 1 }];
  assertEquals(found([{ kind: "snapshot", entries, index: 5 }, deleted("w/a", 6)]), [null, null]);
  const [problem] = found([{ kind: "snapshot", entries, index: 4 }]);
  assertEquals(problem?.startsWith("the snapshot of index 4 is "), true);
  assertEquals(
    found([...all, { kind: "snapshot", entries, index: 5 }]).at(-1),
    "a snapshot of index 5 is older than events that were already delivered",
  );
});

Deno.test("a partially delivered entry is delivered again when the watch resumes", () => {
  const watcher = checker();
  assertEquals(found(all.slice(0, 2), watcher), [null, null]);
  watcher.begin(watcher.position ?? 0);
  assertEquals(found(all.slice(1), watcher), [null, null, null]);
});

Deno.test("missing, duplicated, early and split changes are detected", () => {
  const [first, second, third, last] = all;
  if (first === undefined || second === undefined || third === undefined || last === undefined) {
    throw new Error("too few events");
  }
  assertEquals(found([second]), ["a change of index 5 arrived, but the next change should have index 3"]);
  assertEquals(found([first, last]), [null, "a change of index 6 arrived, but the next change should have index 5"]);
  assertEquals(found([first, first]), [null, "a change of index 3 arrived after index 3 was already delivered"]);
  assertEquals(found([first, second, last]), [
    null,
    null,
    "a change of index 6 arrived, but the next change should have index 5",
  ]);
  const torn = found([first, put("w/a", "12", 2, 5)]);
  assertEquals(torn[1]?.startsWith("the delivered group of index 5 is "), true);
  const twice = found([first, second, second, third]);
  assertEquals(twice[3]?.startsWith("the delivered group of index 5 is "), true);
  assertEquals(found([put("w/a", "wrong", 1, 3)])[0]?.startsWith("the delivered group of index 3 is "), true);
  assertEquals(
    found([...all, put("w/z", "9", 1, 9)]).at(-1),
    "a change of index 9 arrived, but the next change should have index Infinity",
  );
});
