/** The previous values that a mirror reports, for scripted changes. */
import { assertEquals } from "@std/assert";
import { clientCores } from "../../../../kv/client/core.ts";
import { Lifetime } from "../../../../kv/client/lifetime.ts";
import { openMirror } from "../../../../kv/client/watches/mirror.ts";
import { Watch, type WatchOptions, type WatchSource, type WatchTarget } from "../../../../kv/client/watches/watch.ts";
import type { WatchReading } from "../../../../kv/state/watches.ts";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { until } from "../../../support/until.ts";

/** The changes of one command. A key without a value is deleted. */
function command(index: number, ...writes: [key: string, value?: string][]): WatchReading {
  const changes = writes.map(([key, value = ""]) => ({ index, key, value, version: value === "" ? 0 : 1 }));
  return { kind: "changes", changes, index: index + 1, offset: 0, isAll: true };
}

Deno.test("mirror: reports the values from before each command or snapshot", async () => {
  const snapshots: Record<string, string>[] = [{ a: "1", b: "1", same: "1" }, { a: "4", d: "4", same: "1" }];
  const readings: WatchReading[] = [
    command(2, ["a", "2"], ["b"], ["c", "2"]),
    // A put of a key that has expired.
    command(3, ["a"], ["a", "3"]),
    { kind: "compacted", firstIndex: 9 },
  ];
  const source: WatchSource = {
    ask() {
      const reading = readings.shift();
      return reading ? Promise.resolve(reading) : Promise.reject(new ClerkError("closed", "The script has ended"));
    },
    readAll() {
      const entries = Object.entries(snapshots.shift() ?? {}).map(([key, value]) => ({ key, value, version: 1 }));
      return Promise.resolve({ entries, index: 1 });
    },
    progress: () => ({ dueMs: Infinity, index: null }),
  };
  const watch = (target: WatchTarget, options: WatchOptions) =>
    new Watch(() => source, target, options, new Lifetime());
  const reports: unknown[] = [];
  const clerk = { clock: new ManualClock(), watch };
  clientCores.attach(clerk, { clock: clerk.clock, lifetime: new Lifetime(), defaultTimeoutMs: Infinity });
  await using mirror = await openMirror(
    clerk,
    { prefix: "" },
    {
      onChange: (keys, previous) => reports.push([keys.join(), Object.fromEntries(previous)]),
    },
  );
  await until("the mirror has ended", () => mirror.signal.aborted);
  assertEquals(reports, [
    ["a,b,c", { a: "1", b: "1", c: undefined }],
    ["a,a", { a: "2" }],
    ["c,a,d", { a: "3", c: "2", d: undefined }],
  ]);
});
