/**
 * All mutants. They exist only as text patches, so the production code has no hooks for them.
 *
 * @module
 */
import { catchUpMutants } from "./catch_up.ts";
import { clockStepMutants } from "./clock_steps.ts";
import { electionMutants } from "./core_elections.ts";
import { logMutants } from "./core_log.ts";
import { membershipMutants } from "./core_membership.ts";
import { readMutants } from "./core_reads.ts";
import { replicationMutants } from "./core_replication.ts";
import { divergenceMutants } from "./divergence.ts";
import { failoverMutants } from "./failover.ts";
import { featureMutants } from "./features.ts";
import { keyValueMutants } from "./key_value.ts";
import { keyTtlMutants } from "./key_ttls.ts";
import { leaseMutants } from "./leases.ts";
import { lockQueueMutants } from "./lock_queue.ts";
import { memberMutants } from "./members.ts";
import type { Mutant } from "./mutant.ts";
import { nodeMutants } from "./node_and_machine.ts";
import { operationMutants } from "./operations.ts";
import { storeCallMutants } from "./store_calls.ts";
import { overloadMutants } from "./overload.ts";
import { rebuildMutants } from "./rebuilds.ts";
import { recoveryMutants } from "./recoveries.ts";
import { replicateMutants } from "./replicate.ts";
import { connectMutants } from "./replicate_connect.ts";
import { deployMutants } from "./replicate_deploys.ts";
import { shardMutants } from "./shards.ts";
import { storageMutants } from "./storage.ts";
import { storeLoadMutants } from "./store_load.ts";
import { upgradeMutants } from "./upgrades.ts";
import { watchMutants } from "./watches.ts";

export const catalogue: readonly Mutant[] = [
  ...electionMutants,
  ...failoverMutants,
  ...logMutants,
  ...replicationMutants,
  ...membershipMutants,
  ...memberMutants,
  ...recoveryMutants,
  ...rebuildMutants,
  ...readMutants,
  ...nodeMutants,
  ...catchUpMutants,
  ...overloadMutants,
  ...storageMutants,
  ...keyValueMutants,
  ...operationMutants,
  ...storeCallMutants,
  ...shardMutants,
  ...divergenceMutants,
  ...featureMutants,
  ...watchMutants,
  ...leaseMutants,
  ...keyTtlMutants,
  ...storeLoadMutants,
  ...clockStepMutants,
  ...lockQueueMutants,
  ...upgradeMutants,
  ...replicateMutants,
  ...connectMutants,
  ...deployMutants,
];
