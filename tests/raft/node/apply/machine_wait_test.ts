/** A call of the state machine that does not settle. */
import { assertEquals } from "@std/assert";
import { MachineWait } from "../../../../raft/node/apply/machine_wait.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { contextWith } from "../support/context.ts";

Deno.test("a call of the machine is stuck once it has taken five seconds", () => {
  const clock = new ManualClock();
  const wait = new MachineWait(contextWith({ clock }), "apply", 1, new Promise(() => {}));
  clock.stall(4_999);
  assertEquals(wait.isStuck, false);
  clock.stall(1);
  assertEquals(wait.isStuck, true);
});
