/**
 * The internal members of a client, for code that also accepts a program's stand-in for a Clerk.
 *
 * @module
 */
import type { Lifetime } from "./lifetime.ts";
import type { RenewalRounds } from "./leases/renewal_rounds.ts";

/**
 * Protected members of `KeyCalls`, which a stand-in lacks. A Clerk does not match a type that names them, so a parameter
 * has only the public members, and the function reads these through this type.
 */
export interface ClerkInternals {
  readonly lifetime?: Lifetime;
  readonly defaultTimeoutMs?: number;
  readonly renewalRounds?: RenewalRounds;
}
