/** Events of a node, and their log lines. */
import { assertEquals, assertMatch } from "@std/assert";
import { consoleLog, EventLog, jsonLine, type NodeEvent, textLine } from "../../../raft/monitoring/events.ts";
import { ManualClock } from "../../support/manual_clock.ts";

const event: NodeEvent = {
  ...{ timeMs: 1_767_225_600_000, level: "warn", node: "n1", event: "peerLost", count: 1 },
  message: "Lost the connection from n2",
};

/** Events as they are passed on, with a clock that the test moves. */
function watched(): { readonly clock: ManualClock; readonly log: EventLog; readonly told: string[] } {
  const clock = new ManualClock();
  const told: string[] = [];
  const onEvent = ({ message, count }: NodeEvent): void => void told.push(`${message} ${count}`);
  return { clock, told, log: new EventLog({ node: "n1", clock, onEvent }) };
}

Deno.test("events: a repeated event is reported once a minute, with a count", () => {
  const { clock, log, told } = watched();
  for (let time = 0; time < 5; time++) {
    log.tell("connectionRefused", "a");
    clock.advanceNow(10_000);
  }
  log.tell("connectionRefused", "b");
  assertEquals(told.splice(0), ["a 1", "b 1"]);
  clock.advanceNow(10_000);
  log.flush();
  assertEquals(told.splice(0), ["a 4"]);
  clock.advanceNow(60_000);
  log.flush();
  assertEquals(told, [], "it has not happened again");
  log.tell("connectionRefused", "a");
  assertEquals(told, ["a 1"]);
});

Deno.test("events: two events with the same message are both reported; the number of remembered events has a limit", () => {
  const { log, told } = watched();
  log.tell("diskFull", "a");
  log.tell("snapshotFailed", "a");
  assertEquals(told.splice(0), ["a 1", "a 1"]);
  for (let number = 0; number < 5_000; number++) log.tell("connectionRefused", String(number));
  assertEquals(told.length, 5_000);
  log.tell("connectionRefused", "0");
  assertEquals(told.at(-1), "0 1", "it was forgotten long ago");
});

Deno.test("log lines: as text, and as JSON", () => {
  assertEquals(textLine(event), "2026-01-01T00:00:00.000Z warn n1 peerLost: Lost the connection from n2");
  assertMatch(textLine({ ...event, count: 7 }), /from n2 \(7 times since the last report\)$/);
  assertEquals(JSON.parse(jsonLine(event)), {
    ...{ time: "2026-01-01T00:00:00.000Z", level: "warn", node: "n1", event: "peerLost" },
    message: "Lost the connection from n2",
  });
  assertEquals(JSON.parse(jsonLine({ ...event, count: 7 })).count, 7);
});

Deno.test("log lines: text from other machines cannot look like a line of its own", () => {
  const message = 'cluster "\n2026-01-01T00:00:00.000Z info n1 listening: \u001b[31m';
  assertEquals(textLine({ ...event, message }).split("\n").length, 1);
  assertEquals(textLine({ ...event, message }).includes("\u001b"), false);
  assertEquals(jsonLine({ ...event, message }).split("\n").length, 1);
});

Deno.test("log: each level has its method of the console, and less severe levels are dropped", () => {
  const said: string[] = [];
  const { info, warn, error } = console;
  for (const level of ["info", "warn", "error"] as const) console[level] = () => said.push(level);
  try {
    for (const level of ["info", "warn", "error"] as const) consoleLog()({ ...event, level });
    for (const level of ["info", "warn", "error"] as const) consoleLog({ level: "warn" })({ ...event, level });
  } finally {
    Object.assign(console, { info, warn, error });
  }
  assertEquals(said, ["info", "warn", "error", "warn", "error"]);
});

Deno.test("events: a listener that throws, or rejects later, ends nothing; the event goes to the console", async () => {
  const lines: string[] = [];
  const { error } = console;
  console.error = (line: string) => void lines.push(line);
  try {
    const listeners: readonly (() => void)[] = [() => {
      throw new Error("no room");
    }, () => Promise.reject(new Error("no network"))];
    for (const onEvent of listeners) {
      new EventLog({ node: "n1", clock: new ManualClock(), onEvent }).tell("diskFull", "it is full");
      await Promise.resolve();
      await new Promise((resolve) => setTimeout(resolve));
    }
  } finally {
    console.error = error;
  }
  assertEquals(lines.map((line) => line.slice(25)), [
    "error n1 diskFull: it is full (onEvent has thrown: Error: no room)",
    "error n1 diskFull: it is full (onEvent has thrown: Error: no network)",
  ]);
});
