import { assertEquals } from "@std/assert";
import { PinnedMemory, type StateMemory } from "../../../raft/wire/pinned_memory.ts";
import { ManualClock } from "../../support/manual_clock.ts";

/** Returns which readers end beside a state of 800 bytes, in a process that has 1,000. */
function endings(
  readers: readonly { kept: number; canRestart: boolean }[],
  more: Partial<StateMemory> = {},
): boolean[] {
  const clock = new ManualClock();
  const measure = (): StateMemory => ({ stateBytes: 800, replacedBytes: 0, ...more });
  const memory = new PinnedMemory(clock, { capacityBytes: 1_000, measure, isRestoring: () => false });
  const ended = readers.map(() => false);
  for (const [at, { kept, canRestart }] of readers.entries()) {
    memory.add({ canRestart, keptBytes: () => kept, end: () => ended[at] = true });
  }
  clock.advanceNow(100);
  return ended;
}

Deno.test("pinned memory: a query gives way to a backup that keeps more", () => {
  assertEquals(endings([{ kept: 60, canRestart: true }, { kept: 150, canRestart: false }]), [true, false]);
});

Deno.test("pinned memory: a backup that ends leaves its memory to a query", () => {
  assertEquals(endings([{ kept: 60, canRestart: true }, { kept: 250, canRestart: false }]), [false, true]);
});

Deno.test("pinned memory: the lower capacity counts, of the process and of the state", () => {
  const endsWith = (kept: number, capacityBytes: number) =>
    endings([{ kept, canRestart: false }], { capacityBytes })[0];
  assertEquals([endsWith(150, 2_000), endsWith(250, 2_000), endsWith(150, 920)], [false, true, true]);
});
