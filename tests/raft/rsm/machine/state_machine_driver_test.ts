/**
 * The state machine driver in isolation, for behaviour that cluster tests cannot observe.
 *
 * @module
 */
import { assertEquals, assertRejects } from "@std/assert";
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import { Commands } from "../../../../raft/node/pending/commands.ts";
import { encodeSnapshotHeader, SnapshotFormatError } from "../../../../raft/common/encoding/snapshot_header.ts";
import { cborCodec } from "../../../../raft/rsm/machine/state_machine.ts";
import { StateMachineDriver } from "../../../../raft/rsm/machine/state_machine_driver.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { Journal } from "../../node/support/journal.ts";

function makeDriver(journal: Journal): StateMachineDriver<string, number, "all" | "impossible", readonly string[]> {
  const clock = new ManualClock();
  return new StateMachineDriver({
    machine: journal,
    codec: cborCodec<string>(),
    clock,
    maxRaftStateBytes: -1,
    isProportional: false,
    commands: new Commands<number>(clock),
    node: () => {
      throw new Error("not needed here");
    },
  });
}

const configuration = simpleConfiguration(["n1"]);

function snapshotBytes(applied: { index: number; term: number }): ReadableStream<Uint8Array> {
  const header = encodeSnapshotHeader({
    clusterTimeMs: 1_800_000_000_000,
    applied,
    replicaDigest: null,
    machineDigest: null,
  });
  return ReadableStream.from([header, new TextEncoder().encode('[["a","b"],""]')]);
}

Deno.test("cluster time continues from the time in a restored snapshot", async () => {
  const journal = new Journal();
  const driver = makeDriver(journal);
  await driver.restore({ last: { index: 9, term: 2 }, configuration }, snapshotBytes({ index: 9, term: 2 }));
  assertEquals([journal.lines, driver.clusterTimeMs], [["a", "b"], 1_800_000_000_000]);
  const data = cborCodec<string>().encode("c");
  driver.apply([{ kind: "command", index: 10, term: 2, clusterTimeMs: 5, data }]);
  assertEquals(journal.contexts, [{ index: 10, term: 2, clusterTimeMs: 1_800_000_000_000 }]);
});

Deno.test("a snapshot is due once the machine has converted its state, at a configuration or in a restore", async () => {
  let converts = false;
  const driver = makeDriver(Object.assign(new Journal(), { usesVersion: () => converts }));
  const dueAfterConfiguration = (index: number): number => {
    driver.apply([{ kind: "configuration", index, term: 2, clusterTimeMs: 5, configuration }]);
    return driver.snapshotDue;
  };
  assertEquals(dueAfterConfiguration(1), 0);
  converts = true;
  assertEquals(dueAfterConfiguration(2), 2);
  await driver.restore({ last: { index: 9, term: 2 }, configuration }, snapshotBytes({ index: 9, term: 2 }));
  converts = false;
  assertEquals([10, 11].map(dueAfterConfiguration), [10, 10]);
});

Deno.test("a snapshot whose header does not match its metadata is refused before the state machine sees it", async () => {
  const journal = new Journal();
  const last = { index: 9, term: 2 };
  for (const wrong of [{ index: 8, term: 2 }, { index: 9, term: 1 }]) {
    await assertRejects(
      () => makeDriver(journal).restore({ last, configuration }, snapshotBytes(wrong)),
      SnapshotFormatError,
    );
  }
  assertEquals(journal.restores, 0);
});
