/**
 * All mutants. They exist only as text patches, so the production code has no hooks for them.
 *
 * A patch must be adapted whenever its lines change. So a mutant belongs here only if it breaks a safety rule, repeats
 * a past fault that only the simulation finds, or is the proof that one of the simulation's checks works.
 *
 * @module
 */
import { collectionMutants } from "./collections.ts";
import { coreMutants } from "./core.ts";
import type { Mutant } from "./mutant.ts";
import { nodeMutants } from "./node.ts";
import { queueMutants } from "./queue.ts";
import { replicateMutants } from "./replicate.ts";
import { shardMutants } from "./shards.ts";
import { storeMutants } from "./store.ts";

export const catalogue: readonly Mutant[] = [
  ...coreMutants,
  ...nodeMutants,
  ...storeMutants,
  ...queueMutants,
  ...collectionMutants,
  ...replicateMutants,
  ...shardMutants,
];
