/** The adaptive limit on the work in flight. */
import { assertEquals } from "@std/assert";
import { type RequestEnd, Window, windowThresholds } from "../../../raft/service/window.ts";

/** Fills the window, lets all of that end, and returns how much it held. */
function roundTrip(window: Window, end: RequestEnd): number {
  let cost = 0;
  for (; window.isOpen; cost += 1024) window.add(1024);
  window.remove(cost, end);
  return cost;
}

Deno.test("window: doubles while it is used and prompt, halves while it is late, and stays within its bounds", () => {
  const { min, initial, max } = windowThresholds;
  const window = new Window();
  window.add(1024);
  window.remove(1024, "prompt");
  const sizes = (["other", "prompt", "late", "other"] as const).map((end) => roundTrip(window, end) / initial);
  assertEquals(sizes, [1, 1, 2, 1]);
  for (const [end, bound] of [["late", min], ["prompt", max]] as const) {
    for (let round = 0; round < 12; round++) roundTrip(window, end);
    assertEquals([roundTrip(window, end), window.isSmallest], [bound, bound === min]);
  }
  window.undoGrowth();
  assertEquals(roundTrip(window, "other"), initial);
});
