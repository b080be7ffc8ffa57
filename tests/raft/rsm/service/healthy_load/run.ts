/**
 * Runs a cell in virtual time, with or without overload control.
 *
 * @module
 */
import { stub } from "@std/testing/mock";
import { FlowControl } from "../../../../../raft/rsm/service/client/calls/flow_control.ts";
import { Admission, Permit } from "../../../../../raft/rsm/service/server/admission.ts";
import { SeededRandom, Simulation } from "../../../../../raft/testing/mod.ts";
import { KvCluster } from "../../../../support/simulated_cluster.ts";
import { throttleDisk } from "../../../../support/throttled_disk.ts";
import type { Cell, Disks } from "./cells.ts";

/** What became of a cell's puts. */
export interface Result {
  readonly failed: number;
  readonly slowestMs: number;
}

/** Like {@link run}, but servers start all requests at once, and clients neither hold back nor shed calls. */
export async function runWithoutControl(cell: Cell): Promise<Result> {
  using _admit = stub(Admission.prototype, "tryAdmit", (_demand, _client, respond) => new Permit(respond, () => {}));
  using _send = stub(FlowControl.prototype, "isOpen", () => true);
  using _keep = stub(FlowControl.prototype, "wouldMissDeadline", () => false);
  return await run(cell);
}

/** Starts three nodes, slows their disks down, and makes the cell's puts. */
export async function run(cell: Cell): Promise<Result> {
  using simulation = new Simulation({ seed: cell.seed, network: { framing: false, fragmentProbability: 0 } });
  simulation.trace.mixBytes = () => {}; // Nothing compares traces, and hashing every byte is slow.
  const cluster = new KvCluster(simulation);
  return await simulation.run(async () => {
    await cluster.startAll();
    const clerks = Array.from({ length: cell.clients }, () => cluster.client());
    await Promise.all(clerks.map((clerk) => clerk.put("key", "")));
    applyConditions(cluster, cell);
    const arrivals = new SeededRandom(cell.seed).stream("arrivals");
    const value = new Uint8Array(cell.valueBytes);
    const result = { failed: 0, slowestMs: 0 };
    await Promise.all(Array.from({ length: cell.workers }, async (_, worker) => {
      await simulation.sleep(arrivals.next() * cell.spreadMs);
      for (let n = 0; n < cell.putsPerWorker; n++) {
        const startedMs = simulation.nowMs;
        await clerks[worker % clerks.length]!.put(`key${worker}`, value).catch(() => result.failed++);
        result.slowestMs = Math.max(result.slowestMs, Math.round(simulation.nowMs - startedMs));
      }
    }));
    return result;
  }, { timeoutMs: 120_000 });
}

/** Slows the disks and the links down. */
export function applyConditions(
  cluster: KvCluster,
  { seed, disks, sparesLeader, peerLink }: Pick<Cell, "seed" | "disks" | "sparesLeader" | "peerLink">,
): void {
  const { simulation, ids } = cluster;
  for (const id of ids) {
    for (const to of ids) simulation.network.setLinkBandwidth(id, to, peerLink);
    if (sparesLeader && id === cluster.leader()) continue;
    const { disk } = simulation.process(id);
    const random = new SeededRandom(seed).stream(id);
    throttleDisk(disk, (bytes) => fsyncMs(disks, simulation.nowMs, bytes, random));
  }
}

/** It depends on the time, not on the number of earlier fsyncs, so both runs of a cell meet the same slow periods. */
function fsyncMs(disks: Disks, nowMs: number, bytes: number, random: SeededRandom): number {
  switch (disks.kind) {
    case "steady":
      return disks.ms;
    case "uneven":
      return 5 + (disks.ms - 5) * random.stream(`${Math.floor(nowMs / 50)}`).next();
    case "bursty":
      return nowMs % 3_000 < 1_000 ? disks.ms : 2;
    case "throttled":
      return disks.ms + bytes / disks.bytesPerMs;
  }
}
