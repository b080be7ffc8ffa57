/**
 * The cases of the steady-load scenario. Each seed runs one of them.
 *
 * @module
 */
import { catchUpUnderLoad, catchUpWithFullDisk, hopelessCatchUp } from "./catch_up.ts";
import { abandonedLocks, expiryAcrossRestarts, expiryUnderLoad, revocationsUnderLoad } from "./expiry.ts";
import { faultsUnderLoad, longLogUnderLoad } from "./faults.ts";
import { burstOfReads, manyOverloadingClients, overload, reconnectStorm } from "./overload.ts";
import { abandonedSessions, departingClients } from "./sessions.ts";
import { idleWatches } from "./watches.ts";
import type { SteadyCase } from "./world.ts";

export const steadyCases: readonly SteadyCase[] = [
  faultsUnderLoad,
  longLogUnderLoad,
  catchUpUnderLoad,
  hopelessCatchUp,
  catchUpWithFullDisk,
  overload,
  manyOverloadingClients,
  burstOfReads,
  reconnectStorm,
  departingClients,
  idleWatches,
  expiryUnderLoad,
  revocationsUnderLoad,
  abandonedLocks,
  expiryAcrossRestarts,
  abandonedSessions,
];
