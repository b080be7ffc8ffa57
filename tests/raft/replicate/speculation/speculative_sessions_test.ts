/**
 * Tests how a replica switches between two kinds of log entry. One kind contains commands, which every replica
 * executes. The other kind, a speculative entry, contains the changes from commands that only the leader executed.
 */
import { assertEquals } from "@std/assert";
import { SpeculativeSessions } from "../../../../raft/replicate/speculation/speculative_sessions.ts";
import { Line } from "../../rsm/service/line_cluster.ts";

/** Returns a replica with one open session, and functions that apply the next entry of its log. */
function newReplica() {
  const sessions = new SpeculativeSessions(new Line());
  let index = 0;
  const apply = (command: Parameters<typeof sessions.apply>[0]) =>
    sessions.apply(command, { clusterTimeMs: 1_700_000_000_000, index: ++index });
  apply({ kind: "open" });
  return {
    sessions,
    execute: (firstSerial: number) =>
      apply({ kind: "batch", session: 1, firstSerial, lowestSerial: 1, commands: ["word"] }),
    begin: (id: number) => apply({ kind: "begin", id }),
    /** Applies a speculative entry, and returns whether it took effect. */
    applyChanges(id: number, after: number): boolean {
      const changes = new Uint8Array();
      const result = apply({ kind: "changes", id, after, changes, batches: [], rejectsDuplicates: true });
      return result.kind === "changes" && result.results !== null;
    },
  };
}

Deno.test("speculative sessions: a new command invalidates the next speculative entry, but a retried command does not", () => {
  const { execute, begin, applyChanges } = newReplica();
  execute(1);
  begin(7);
  execute(1);
  assertEquals(applyChanges(8, 7), true);
  execute(2);
  assertEquals(applyChanges(9, 8), false);
});

Deno.test("speculative sessions: after a restore, commands that the replica executed earlier no longer trigger a snapshot", () => {
  const { sessions, execute, begin, applyChanges } = newReplica();
  execute(1);
  begin(7);
  applyChanges(8, 7);
  assertEquals([sessions.hasRunOldCommands, sessions.snapshotDue], [true, 2]);

  const restoring = sessions.restoring();
  for (const slice of sessions.slices()) restoring.push(slice);
  restoring.end();
  assertEquals([sessions.hasRunOldCommands, sessions.snapshotDue], [false, 0]);
  assertEquals([applyChanges(9, 8), sessions.snapshotDue], [true, 0]);
});
