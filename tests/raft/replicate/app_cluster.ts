/**
 * A simulated cluster of `replicate()` nodes.
 *
 * @module
 */
import { connect, type Connected, type ConnectOptions } from "../../../raft/replicate/connect.ts";
import type { ProgramOptions } from "../../../raft/replicate/program/program.ts";
import { replicate, type Replicated, type ReplicateOptions } from "../../../raft/replicate/replicate.ts";
import type { Simulation } from "../../../raft/testing/mod.ts";
import { type ClusterOptions, SimulatedCluster } from "../../support/simulated_cluster.ts";
import type { ServiceOptions } from "../../../raft/rsm/service/server/serving_node.ts";

/**
 * The options of a simulated node. Here `version` selects the Balsa release to simulate, so a test must pass the
 * version of the application's program as `program.version`.
 */
type AppOptions<State extends object, Commands> = ReplicateOptions<State, Commands> & {
  readonly program?: Partial<ReplicateOptions<State, Commands>>;
};

/** Every node runs the program in `options` unless a test overrides `commands` when it starts the node. */
export class AppCluster<State extends object, Commands> extends SimulatedCluster<
  Replicated<State, Commands>,
  AppOptions<State, Commands>,
  Connected<Replicated<State, Commands>>,
  ConnectOptions
> {
  constructor(
    simulation: Simulation,
    options:
      & { readonly state: () => State; readonly commands: Commands }
      & ClusterOptions<ServiceOptions & { readonly upgradeAfterMs: number }>
      & ProgramOptions<State>,
  ) {
    super(simulation, {
      start: ({ program, ...options }, release) =>
        (release?.replicate ?? replicate)({ ...options, version: undefined, ...program } as never) as Promise<
          Replicated<State, Commands>
        >,
      connect: (addresses, options) => connect(addresses, options),
    }, options as ClusterOptions<AppOptions<State, Commands>>);
  }
}
