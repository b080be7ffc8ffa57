/**
 * The role that turns a key/value server into a server of the shard controller.
 *
 * @module
 */
import type { RoleContext, ServerRole } from "../../server/server.ts";
import { ControllerRecovery, controllerRules, ControllerState } from "./state.ts";

/** The controller accepts configurations only, and recovers lost ones from the groups. */
export function controllerRole({ store, service }: RoleContext): ServerRole {
  const state = new ControllerState({ store, cluster: () => service()?.cluster ?? { id: "", isContinuation: true } });
  return { rules: controllerRules(state), startTasks: (leader) => [new ControllerRecovery({ state, ...leader })] };
}
