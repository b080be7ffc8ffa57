import { assertEquals } from "@std/assert";
import { HeldLease } from "../../../kv/client/renewed_lease.ts";
import { stillClock } from "../../raft/storage/samples.ts";

Deno.test("isHeld turns false 2 ms before the lease ends, because cluster time is rounded", () => {
  let nowMs = 0;
  const clock = { ...stillClock, monotonicMs: () => nowMs };
  const unanswered = () => new Promise<never>(() => {});
  const lease = new HeldLease({ clock, keepLeaseAlive: unanswered, revokeLease: unanswered }, 1, 1_000, 0);
  nowMs = 997.9;
  assertEquals(lease.isHeld, true);
  nowMs = 998;
  assertEquals(lease.isHeld, false);
});
