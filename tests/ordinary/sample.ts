/**
 * The cells that `test:weekly` runs.
 *
 * In the sample, each workload and each condition meets each of its clients and timeouts.
 *
 * @module
 */
import { type Cell, cells, nameOf } from "./cells.ts";

/** Each of these cells shows a fault of a release. */
export const knownFaults: Record<string, string> = {
  "steady/slow-disks/Clerk/1s": "a slow disk is taken for overload",
  "mixed/distant/Clerk/1s": "a stale read makes other reads fail",
  "pool/stall/Clerk/1s": "shedding never ends",
  "import/stall/Clerk/default": "reads wait behind writes, and writes are reordered",
  "steady/longer-route/Clerk/default": "a longer route throttles replication",
  "large-results/reset/Clerk/default": "a busy session is evicted",
  "sequential/silent-leader/ShardClerk/default": "a ShardClerk fails over slowly",
  "large-values/narrow-client/ShardClerk/default": "a ShardClerk drops a reply that is still arriving",
  "busy-key/distant/Clerk/1s": "each update gets its turn just before its deadline",
};

function pairsOf({ workload, condition, client, timeout }: Cell): string[] {
  return [workload, condition].flatMap((one) => [`${one} ${client}`, `${one} ${timeout}`]);
}

/** Extends the known faults greedily, until each workload and each condition has met each client and each timeout. */
function coveringSample(): Cell[] {
  const chosen = cells.filter((cell) => nameOf(cell) in knownFaults);
  while (true) {
    const covered = new Set(chosen.flatMap(pairsOf));
    const isRepeat = (cell: Cell) =>
      chosen.some((one) => one.workload === cell.workload && one.condition === cell.condition);
    const gains = cells.map((cell) =>
      pairsOf(cell).filter((pair) => !covered.has(pair)).length / (isRepeat(cell) ? 4 : 1)
    );
    const gain = Math.max(...gains);
    if (gain === 0) return chosen;
    chosen.push(cells[gains.indexOf(gain)]!);
  }
}

export const sample: readonly Cell[] = coveringSample();
