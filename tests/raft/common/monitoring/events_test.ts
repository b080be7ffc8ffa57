/** Events of a node, and their log lines. */
import { assertEquals, assertMatch } from "@std/assert";
import { stub } from "@std/testing/mock";
import { consoleLog, EventLog, jsonLine, type NodeEvent, textLine } from "../../../../raft/common/monitoring/events.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

const event: NodeEvent = {
  timeMs: 1_767_225_600_000,
  level: "warn",
  node: "n1",
  event: "peerLost",
  count: 1,
  message: "Lost the connection from n2",
};

/** Returns an event log on a manual clock, and the list of events that it emits. */
function newLog(): { readonly clock: ManualClock; readonly log: EventLog; readonly emitted: string[] } {
  const clock = new ManualClock();
  const emitted: string[] = [];
  const onEvent = ({ message, count }: NodeEvent): void => void emitted.push(`${message} ${count}`);
  return { clock, emitted, log: new EventLog({ node: "n1", clock, onEvent }) };
}

Deno.test("events: a repeated event is reported once a minute, with a count", () => {
  const { clock, log, emitted } = newLog();
  for (let time = 0; time < 5; time++) {
    log.emit("connectionRefused", "a");
    clock.advanceNow(10_000);
  }
  log.emit("connectionRefused", "b");
  assertEquals(emitted.splice(0), ["a 1", "b 1"]);
  clock.advanceNow(10_000);
  log.flush();
  assertEquals(emitted.splice(0), ["a 4"]);
  clock.advanceNow(60_000);
  log.flush();
  assertEquals(emitted, [], "the event has not occurred again");
  log.emit("connectionRefused", "a");
  assertEquals(emitted, ["a 1"]);
});

Deno.test("events: two different events with the same message are both reported, and the deduplication table is bounded", () => {
  const { log, emitted } = newLog();
  log.emit("diskFull", "a");
  log.emit("snapshotFailed", "a");
  assertEquals(emitted.splice(0), ["a 1", "a 1"]);
  for (let number = 0; number < 5_000; number++) log.emit("connectionRefused", String(number));
  assertEquals(emitted.length, 5_000);
  log.emit("connectionRefused", "0");
  assertEquals(emitted.at(-1), "0 1", "the first event was evicted");
});

Deno.test("log lines: an event is formatted as text and as JSON", () => {
  assertEquals(textLine(event), "2026-01-01T00:00:00.000Z warn n1 peerLost: Lost the connection from n2");
  assertMatch(textLine({ ...event, count: 7 }), /from n2 \(7 times since the last report\)$/);
  assertEquals(JSON.parse(jsonLine(event)), {
    time: "2026-01-01T00:00:00.000Z",
    level: "warn",
    node: "n1",
    event: "peerLost",
    message: "Lost the connection from n2",
  });
  assertEquals(JSON.parse(jsonLine({ ...event, count: 7 })).count, 7);
});

Deno.test("log lines: remote input cannot forge a log line", () => {
  const message = 'cluster "\n2026-01-01T00:00:00.000Z info n1 listening: \u001b[31m';
  assertEquals(textLine({ ...event, message }).split("\n").length, 1);
  assertEquals(textLine({ ...event, message }).includes("\u001b"), false);
  assertEquals(jsonLine({ ...event, message }).split("\n").length, 1);
});

Deno.test("log: each level uses its console method, and levels below the threshold are dropped", () => {
  const methods: string[] = [];
  const { info, warn, error } = console;
  for (const level of ["info", "warn", "error"] as const) console[level] = () => methods.push(level);
  try {
    for (const level of ["info", "warn", "error"] as const) consoleLog()({ ...event, level });
    for (const level of ["info", "warn", "error"] as const) consoleLog({ level: "warn" })({ ...event, level });
  } finally {
    Object.assign(console, { info, warn, error });
  }
  assertEquals(methods, ["info", "warn", "error", "warn", "error"]);
});

Deno.test("events: if a listener throws or rejects, the event goes to the console and nothing crashes", async () => {
  const lines: string[] = [];
  using _error = stub(console, "error", (line) => void lines.push(line));
  const listeners: readonly (() => void)[] = [() => {
    throw new Error("no room");
  }, () => Promise.reject(new Error("no network"))];
  for (const onEvent of listeners) {
    new EventLog({ node: "n1", clock: new ManualClock(), onEvent }).emit("diskFull", "it is full");
    await Promise.resolve();
    await new Promise((resolve) => setTimeout(resolve));
  }
  assertEquals(lines.map((line) => line.slice(25)), [
    "error n1 diskFull: it is full (onEvent has thrown: Error: no room)",
    "error n1 diskFull: it is full (onEvent has thrown: Error: no network)",
  ]);
});

Deno.test("events: a change of state is never held back, so the last line about it is true", () => {
  const { clock, log, emitted } = newLog();
  const states = ["has no leader after term 3", "follows n2 in term 3", "has no leader after term 3", "leads term 4"];
  for (const state of states) log.emit("leaderChanged", state);
  clock.advanceNow(120_000);
  log.flush();
  assertEquals(emitted, states.map((state) => `${state} 1`));
});

Deno.test("events: a line that was held back says when the event occurred, even if that was only once", () => {
  const clock = new ManualClock();
  const events: NodeEvent[] = [];
  const log = new EventLog({ node: "n1", clock, onEvent: (one) => void events.push(one) });
  log.emit("peerLost", "lost n2");
  clock.advanceNow(1_000);
  log.emit("peerLost", "lost n2");
  const occurred = new Date(clock.wallMs()).toISOString();
  clock.advanceNow(60_000);
  log.flush();
  assertEquals(events.map((one) => textLine(one).split("peerLost: ")[1]), [
    "lost n2",
    `lost n2 (delayed; last occurred at ${occurred})`,
  ]);
  assertEquals(events.map((one) => JSON.parse(jsonLine(one)).occurred), [undefined, occurred]);
});
