/**
 * The membership configurations that the nodes of a cluster may still consider current.
 *
 * @module
 */
import type { Configuration } from "../../../raft/core/types.ts";
import type { SwarmCluster } from "../world/cluster.ts";
import type { Monitor } from "../checks/monitor.ts";

/**
 * Returns every configuration that a node with an intact data directory may still use: the node's latest configuration,
 * and any earlier one that the node would fall back to if its uncommitted entries were overwritten.
 */
export function believedConfigurations(
  { cluster, monitor }: { readonly cluster: SwarmCluster; readonly monitor: Monitor },
): Configuration[] {
  return cluster.ids.flatMap((name) => {
    const view = cluster.memberOf(name) === null ? null : monitor.viewOf(name);
    if (!view) return [];
    const { log } = view.state;
    const undecided = view.configurationsAfter(log.commitIndex).map(({ configuration }) => configuration);
    return [log.configurationAt(log.commitIndex), ...undecided].filter(({ voters }) => voters.length > 0);
  });
}
