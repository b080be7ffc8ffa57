/**
 * Keeps a node with a newer program unready until the first batch of its migration has succeeded on a throwaway copy
 * of the current state. So a bad migration halts a rolling deploy at its first node, while the others still serve.
 *
 * @module
 */
import { sleep } from "../ports/clock.ts";
import { hasOlderLeader } from "./member_versions.ts";
import type { ObjectMachine } from "./object_machine.ts";
import { requiredVersion } from "./program.ts";
import type { ObjectService } from "./scheduler.ts";

/** Two pauses, in milliseconds: until a trial is possible, and after a failure, whose cause a call may remove. */
const pollMs = 250;
const retryMs = 10_000;

/** Updates `machine.trialProblem` until a trial has passed, the state is migrated, or the node stops. */
export async function tryMigration<State extends object>(
  machine: ObjectMachine<State>,
  service: ObjectService,
  signal: AbortSignal,
): Promise<void> {
  const { program } = machine;
  const { clock, node } = service;
  const canTry = async (): Promise<boolean> => {
    await service.caughtUp({ timeoutMs: retryMs, signal });
    // A leader with this version runs the migration itself.
    return machine.needsMigration && hasOlderLeader(await service.clusterStatus(signal), program.version);
  };
  machine.trialProblem = `the migration to version ${program.version} has not been tried yet`;
  while (!signal.aborted && node.state === "running" && requiredVersion(machine.system) < program.version) {
    const isDue = await canTry().catch(() => false) && machine.needsMigration;
    if (isDue) {
      // Report it first, in case it crashes or hangs this node.
      program.emit("migrationTrial", `Tries the migration to version ${program.version} on a copy of the state`);
      machine.trialProblem = machine.running(false).tryMigration(clock.wallMs());
      if (machine.trialProblem === null) return;
      program.emit("programBlocked", `A trial shows that this node ${machine.trialProblem}. Deploy a correction`);
    }
    await sleep(clock, isDue ? retryMs : pollMs, signal).catch(() => {});
  }
}
