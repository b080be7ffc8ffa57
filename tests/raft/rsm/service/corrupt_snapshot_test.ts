/** Session snapshots that are truncated or cannot be repaired. */
import { assertEquals, assertRejects } from "@std/assert";
import { ShapeError } from "../../../../raft/common/encoding/fields.ts";
import { repairSessions } from "../../../../raft/replicate/legacy/session_repair.ts";
import { asRestoredBackup, headFrame } from "../../../../raft/rsm/service/session_snapshot.ts";
import { SessionTable } from "../../../../raft/rsm/service/session_table.ts";
import { TokenTable } from "../../../../raft/rsm/service/tokens.ts";
import { protocol } from "./line_cluster.ts";

const head = { sequence: 5, clusterTimeMs: 1_000, count: 1, tokens: new TokenTable(), lastId: 0 };

Deno.test("session snapshot: the head frame may arrive byte by byte, but must be complete", async () => {
  const rewrite = async (bytes: Uint8Array): Promise<number[]> => {
    const slices = async function* (): AsyncGenerator<Uint8Array> {
      for (const byte of bytes) yield Uint8Array.of(byte);
    };
    return (await Array.fromAsync(asRestoredBackup(slices(), (sequence) => sequence + 10))).flatMap((one) => [...one]);
  };
  assertEquals(await rewrite(headFrame(head)), [...headFrame({ ...head, sequence: 15, isBackup: true })]);
  await assertRejects(() => rewrite(headFrame(head).subarray(0, -1)), ShapeError, "truncated");
});

Deno.test("session snapshot: the repair rejects a session with an impossible id, activity time or serial number", () => {
  const repair = (fields: number[]): [affected: number[], loaded: number] => {
    const sessions = new SessionTable<string | null>(undefined);
    return [repairSessions(fields, head, sessions, protocol.result), sessions.size];
  };
  // The fields are the id, the time of the last activity, the lowest serial and the declared number of results.
  assertEquals(repair([7, 1_000, 1, 1]), [[7], 1]);
  for (const fields of [[0, 1_000, 1, 1], [7, 1_001, 1, 1], [7, 1_000, 0, 1]]) assertEquals(repair(fields), [[], 0]);
});
