/**
 * A case in which the controller is restored from an older backup while no group can reach it. All other faults have
 * been healed, and the clients keep running.
 *
 * @module
 */
import { ClerkError } from "../../../kv/client/errors.ts";
import { comeToRest, finalConfiguration, inOneStep, maxStepMs, type ShardHealingContext } from "./shard_healing.ts";
import type { ShardOperators } from "./shard_operators.ts";
import { Violation } from "../checks/violation.ts";

/**
 * The restored controller lacks a configuration that the groups have applied. Until they have reported it, the
 * controller must accept no change, because that change would get the same number. Needs three groups.
 */
export async function restoreUnseen(
  context: ShardHealingContext & { readonly operators: ShardOperators },
): Promise<void> {
  const { simulation, world, operators } = context;
  const controller = world.controller();
  const { groups } = await finalConfiguration(context, controller);
  const away = world.groupsInUse.filter((group) => !Object.hasOwn(groups, group));
  if (away.length > 0) await inOneStep(simulation, "the groups' return", controller.join(world.groups(...away)));
  const { shards, number } = await finalConfiguration(context, controller);
  const [first = 0, second = 0] = world.groupsInUse.filter((group) => group !== shards[0]);
  const backup = await world.backup();
  await inOneStep(simulation, "a move that the backup lacks", controller.move(0, first, { force: true }));
  await comeToRest(context, number + 1);

  const reconnect = world.cutOff(world.groupNames, world.controllerNames);
  await world.restoreController(backup);
  operators.counts["restored controllers"]++;
  const change = await world.controller().move(0, second, { timeoutMs: maxStepMs, force: true }).catch((error) => {
    if (error instanceof ClerkError) return null;
    throw error;
  });
  if (change?.kind === "changed") {
    throw new Violation("operators", `a restored controller has written a second configuration ${number + 1}`);
  }
  reconnect();
  await inOneStep(
    simulation,
    "a move after the groups have reported",
    world.controller().move(0, second, { force: true }),
    maxStepMs,
  );
}
