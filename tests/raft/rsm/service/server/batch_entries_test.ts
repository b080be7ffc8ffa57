import { assertEquals, assertStrictEquals } from "@std/assert";
import { KvMachine } from "../../../../../kv/machine/machine.ts";
import type { Operation } from "../../../../../kv/operations/mod.ts";
import { ServiceProtocol, type SessionCommand } from "../../../../../raft/rsm/service/protocol.ts";
import { submitInParts } from "../../../../../raft/rsm/service/server/batch_entries.ts";
import { translated } from "../../../../../raft/rsm/service/server/legacy_clients.ts";
import { Sessions } from "../../../../../raft/rsm/service/server/sessions.ts";
import { protocol } from "../line_cluster.ts";

const removal = (prefix: string): Operation => ({ kind: "deletePrefix", prefix, limit: 1_000 });
const count: Operation = { kind: "increment", key: "n", by: 1 };

Deno.test("a costly batch becomes several entries; if one is lost, the outcome is unknown and a retry completes it", () => {
  const machine = new KvMachine();
  const sessions = new Sessions(machine);
  const context = { clusterTimeMs: 1 };
  sessions.apply({ kind: "open" }, context);
  const commands = [count, removal("a"), count, removal("b"), null, removal("c"), count];
  const batch = { kind: "batch", session: sessions.sequence, firstSerial: 1, lowestSerial: 1, commands } as const;
  /** Submits the batch to a log that accepts only `accepted` entries. Returns their number and the outcome. */
  const submit = (accepted: number): unknown[] => {
    let entries = 0;
    let outcome: unknown;
    const served: Parameters<typeof submitInParts<Operation, unknown, never, unknown>>[0] = {
      machine: machine as never,
      submit(_command, entry, callback) {
        if (entries++ >= accepted) return callback({ kind: "notDone", reason: "slotLost", leader: null });
        callback({ kind: "done", result: sessions.apply(sessions.commandCodec.decode(entry), context) });
      },
    };
    submitInParts(served, batch, sessions.commandCodec.encode(batch), (found) => {
      outcome = found.kind !== "done"
        ? found.kind
        : "results" in found.result
        ? found.result.results
        : found.result.kind;
    });
    return [entries, outcome];
  };
  assertEquals([submit(0), submit(1), submit(3)], [[3, "notDone"], [3, "unknown"], [3, [1, 0, 2, 0, null, 0, 3]]]);
});

Deno.test("the commands of an older client are translated and encoded again; other requests are passed on as they are", () => {
  const commandFor = (word: string, from: number, to: number) => word === "old" ? `from ${from} to ${to}` : word;
  const translating = { ...protocol, commandFor };
  const encoded = (command: SessionCommand<string>) => ({
    command,
    entry: new ServiceProtocol(protocol).encode(command),
  });
  const batch = (...commands: (string | null)[]) =>
    encoded({ kind: "batch", session: 1, firstSerial: 3, lowestSerial: 2, commands });
  const plain = (...commands: string[]) => encoded({ kind: "plain", commands });
  const old = batch("same", null, "old");
  assertEquals(translated(translating, old, 6, 8), batch("same", null, "from 6 to 8"));
  assertEquals(translated(translating, plain("old"), 7, 8), plain("from 7 to 8"));
  assertStrictEquals(translated(protocol, old, 6, 8), old);
  for (const [request, version] of [[old, 8], [old, 9], [batch("same"), 6], [encoded({ kind: "open" }), 6]] as const) {
    assertStrictEquals(translated(translating, request, version, 8), request);
  }
});
