/** The types of a machine. `types_long_test.ts` runs the type checker on this file. */
import { assertEquals } from "@std/assert";
import {
  type AsyncStateMachine,
  type MachineOptions,
  ReplicatedStateMachine,
  type SnapshotSource,
} from "../../../../mod.ts";

Deno.test("types: snapshot() returns a promise only if the machine's type says so", async () => {
  let releases = 0;
  const source: SnapshotSource = { async *chunks() {}, release: () => void releases++ };
  const machine: AsyncStateMachine<string, number> = { apply: () => 1, snapshot: () => source, async restore() {} };
  const options: MachineOptions<string, number> = { machine };
  machine.snapshot().release();
  options.machine.snapshot().release();
  machine.durable?.reset();

  const waiting: AsyncStateMachine<string, number, never, never, Promise<SnapshotSource>> = {
    ...machine,
    snapshot: () => Promise.resolve(source),
  };
  // @ts-expect-error: it must be awaited.
  assertEquals(waiting.snapshot().release, undefined);
  (await waiting.snapshot()).release();
  assertEquals(releases, 3);

  void ((): Promise<ReplicatedStateMachine<string, number>>[] => [
    ReplicatedStateMachine.start({ dataDir: "data", ...options }),
    ReplicatedStateMachine.start({ dataDir: "data", machine: waiting }),
  ]);
});
