/**
 * The membership configurations that the nodes of a cluster may still consider current.
 *
 * @module
 */
import type { Configuration } from "../../raft/core/types.ts";
import type { SwarmCluster } from "./cluster.ts";
import type { Monitor } from "./monitor.ts";

/**
 * Returns every configuration that a node with an intact data directory may still use: the node's latest configuration,
 * and any earlier one that the node would fall back to if its uncommitted entries were overwritten.
 */
export function believedConfigurations(
  { cluster, monitor }: { readonly cluster: SwarmCluster; readonly monitor: Monitor },
): Configuration[] {
  return cluster.ids.flatMap((name) => {
    const log = cluster.memberOf(name) === null ? undefined : monitor.viewOf(name)?.state.log;
    if (log === undefined) return [];
    const undecided = log.slice(log.commitIndex + 1, Infinity, Infinity)
      .flatMap((entry) => entry.kind === "configuration" ? [entry.configuration] : []);
    return [log.configurationAt(log.commitIndex), ...undecided].filter(({ voters }) => voters.length > 0);
  });
}
