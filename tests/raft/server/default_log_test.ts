import { assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { type EventName, nodeEvents } from "../../../raft/common/monitoring/events.ts";
import { DefaultLog } from "../../../raft/server/default_log.ts";

/** Returns what is written for these events, followed by one flush for each reason. */
function written(events: readonly EventName[], ...reasons: string[]): string[] {
  const lines: string[] = [];
  using _warn = stub(console, "warn", (line: string) => void lines.push(line.replace(/^\S+ /, "")));
  const log = new DefaultLog();
  for (const [at, event] of events.entries()) {
    log.write({ timeMs: 0, level: nodeEvents[event][0], node: "n1", event, message: `${at}`, count: 1 });
  }
  for (const reason of reasons) log.flush(reason);
  return lines;
}

Deno.test("default log: routine events are omitted", () => {
  assertEquals(written(["diskSlow", "founded", "leaderChanged", "peerLost", "connectionRefused"], "no answer"), [
    "warn n1 diskSlow: 0",
    "info n1 founded: Started a new, empty cluster",
  ]);
});

Deno.test("default log: only a wait that lasts is reported, once, with its latest reason", () => {
  assertEquals(written(["waiting"], ""), []);
  assertEquals(written(["waiting", "waiting"], "no answer", "no answer"), ["info n1 waiting: 1"]);
});
