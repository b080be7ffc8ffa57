/**
 * The checks that are expected to catch mutants.
 *
 * @module
 */
import { CommittedLog } from "../checks/committed_log.ts";
import { allInvariants } from "../invariants/all.ts";
import type { EndCheckName } from "../checks/violation.ts";

/**
 * The checks other than the invariants. The value is null if the check must catch at least one mutant, and otherwise
 * the reason why it is exempt.
 */
const endChecks: Readonly<Record<EndCheckName, string | null>> = {
  "node-failure": null,
  "node-start": null,
  "damage": null,
  "linearizability": null,
  "call-order": null,
  "acknowledged-writes": null,
  "mutual-exclusion": null,
  "lock-queue": null,
  "jobs": null,
  "collections": null,
  "watch": null,
  "lease": null,
  "access": null,
  "limits": null,
  "connect": null,
  "members": null,
  "clusters": null,
  "liveness": null,
  "convergence": null,
  "backlog": null,
  "cost": null,
  "turn-budget": null,
  "divergence": null,
  "determinism": null,
  "foreign-files": "its faults need no rare schedule, so ordinary tests find them too",
  "harness": "reports that the simulation itself is broken",
};

/** Names of all checks. */
export const checkNames: readonly string[] = [
  ...allInvariants({
    committed: new CommittedLog(),
    viewOf: () => undefined,
    isRequested: () => false,
    onRepeat: () => {},
    maxRaftState: -1,
    holdsLease: () => false,
    leaseHolders: () => [],
    versionOf: () => 0,
    allowsDowngrades: false,
  }).map(({ name }) => name),
  ...Object.keys(endChecks),
];

/** Checks that need not catch a mutant, because they do not look for bugs in the system under test. */
export const exemptChecks: ReadonlySet<string> = new Set(
  Object.entries(endChecks).filter(([, reason]) => reason !== null).map(([name]) => name),
);
