/** A server refuses the reads that its machine's preflight withholds. */
import { assertEquals } from "@std/assert";
import type { Preflight } from "../../../../../raft/rsm/service/served_machine.ts";
import { withPreflight } from "../../../../../raft/rsm/service/server/preflight.ts";
import { contextWith } from "../../../node/support/context.ts";
import { protocol } from "../line_cluster.ts";

const preflight: Preflight<string, string, string> = {
  withholds: (word) => word === "overdue",
  costOf: () => 0,
  isTooCostly: () => false,
  skipShareOf: () => 0,
  shortened: (word) => word,
  overdueAtMs: () => null,
  isOutdated: () => false,
  awaitLog: () => {},
  isStalledFor: () => false,
  answerAt: (word) => word,
};

Deno.test("a read with a withheld query is refused, unless it may be stale", () => {
  const served: Partial<Parameters<typeof withPreflight<string, string, string, string>>[0]> = {
    machine: { protocol, preflight },
    read: (queries, _consistency, callback) => callback({ kind: "done", answer: queries }),
  };
  const node = { readableState: contextWith({}).raft, isClockChecked: true, isDiskFull: false };
  const backend = withPreflight<string, string, string, string>(served as never, node);
  const answers: unknown[] = [];
  const record = (outcome: { kind: string; answer?: unknown }): void => void answers.push(outcome.answer);
  backend.read(["live"], "linearizable", record);
  backend.read(["live", "overdue"], "linearizable", record);
  backend.read(["live", "overdue"], "stale", record);
  // An empty reply to no queries does not mean that the first was too costly.
  backend.read([], "linearizable", record);
  backend.read([], "stale", record);
  const refusal = { kind: "unavailable", message: "this node is still deleting expired keys" };
  assertEquals(answers, [["live"], refusal, ["live", "overdue"], [], []]);
});
