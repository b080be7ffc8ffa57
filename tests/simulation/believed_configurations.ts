/**
 * The configurations that the nodes of a cluster may still consider current.
 *
 * @module
 */
import type { Configuration } from "../../raft/core/types.ts";
import type { SimulatedCluster } from "./cluster.ts";
import type { Monitor } from "./monitor.ts";

/** Every configuration that a node with an intact directory may still use: its latest, and any it may fall back to. */
export function believedConfigurations(
  { cluster, monitor }: { readonly cluster: SimulatedCluster; readonly monitor: Monitor },
): Configuration[] {
  return cluster.ids.flatMap((name) => {
    const log = cluster.memberOf(name) === null ? undefined : monitor.viewOf(name)?.state.log;
    if (log === undefined) return [];
    const undecided = log.slice(log.commitIndex + 1, Infinity, Infinity)
      .flatMap((entry) => entry.kind === "configuration" ? [entry.configuration] : []);
    return [log.configurationAt(log.commitIndex), ...undecided].filter(({ voters }) => voters.length > 0);
  });
}
