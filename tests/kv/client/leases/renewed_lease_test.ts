import { assertEquals } from "@std/assert";
import { ClerkError } from "../../../../kv/client/errors.ts";
import { HeldLease } from "../../../../kv/client/leases/renewed_lease.ts";
import { RenewalRounds } from "../../../../kv/client/leases/renewal_rounds.ts";
import { Lifetime } from "../../../../kv/client/lifetime.ts";
import { stillClock } from "../../../raft/storage/samples.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

function leaseOf(calls, ttlMs: number): HeldLease {
  const { clock } = calls;
  const core = { clock, lifetime: new Lifetime(), renewalRounds: new RenewalRounds(clock) };
  return new HeldLease(calls, core, 1, ttlMs, clock.monotonicMs());
}

Deno.test("isHeld turns false 2 ms before the lease ends, because cluster time is rounded", () => {
  let nowMs = 0;
  const clock = { ...stillClock, monotonicMs: () => nowMs };
  const unanswered = () => new Promise<never>(() => {});
  const lease = leaseOf({ clock, keepLeaseAlive: unanswered, revokeLease: unanswered }, 1_000);
  nowMs = 997.9;
  assertEquals(lease.isHeld, true);
  nowMs = 998;
  assertEquals(lease.isHeld, false);
});

for (const outcome of ["succeeds", "finds the lease revoked"]) {
  Deno.test(`a released lease is neither renewed nor lost if a renewal in flight ${outcome}`, async () => {
    const clock = new ManualClock();
    const renewal = Promise.withResolvers<void>();
    let renewals = 0;
    const keepLeaseAlive = (): Promise<void> => {
      renewals++;
      return renewal.promise;
    };
    const clerk = { clock, keepLeaseAlive, revokeLease: () => Promise.resolve(0) };
    const lease = leaseOf(clerk, 3_000);
    await clock.advance(1_500);
    assertEquals([renewals, await lease.release()], [1, true]);
    if (outcome === "succeeds") renewal.resolve();
    else renewal.reject(new ClerkError("unknownLease", "Lease 1 does not exist"));
    await clock.advance(3_000);
    assertEquals([renewals, lease.signal.aborted, clock.pendingTimers], [1, false, 0]);
  });
}
