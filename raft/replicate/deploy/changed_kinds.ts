/**
 * Warns about the fields whose stored kind differs from `state()`, and which no migration will convert.
 *
 * Only a node that finds an unusable field at its start is unready. A later change reaches all nodes at once, and would
 * make a load balancer drop them all.
 *
 * @module
 */
import { sleep } from "../../common/ports/clock.ts";
import { describeChange, isUnusable } from "../program/field_kinds.ts";
import { versionCounter } from "../program/program.ts";
import type { DeployedMachine, ObjectService } from "./contracts.ts";

/** How often to check whether the migration has ended, in milliseconds. */
const pollMs = 250;

/** Warns once, when this node has the current state and its migration has ended. Rejects if the node closes first. */
export async function warnOfChangedKinds<State extends object>(
  machine: DeployedMachine<State>,
  service: ObjectService,
  signal: AbortSignal,
): Promise<void> {
  const { program } = machine;
  await service.caughtUp({ timeoutMs: Infinity, signal });
  machine.rollout.hasPassedKindCheck = !program.changedKinds(machine).some(isUnusable);
  if (!machine.isInitialized) return;
  while (service.node.state === "running" && machine.system.number(versionCounter) < program.version) {
    await sleep(service.clock, pollMs, signal);
  }
  for (const change of program.changedKinds(machine)) {
    program.emit("fieldKindDiffers", `A migration is missing: ${describeChange(change, program.version)}`);
  }
}
