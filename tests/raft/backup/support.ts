/**
 * A database and backups for the program of `support/layers.ts`.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { openSnapshot } from "../../../raft/common/encoding/snapshot_header.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { Backup, DurableState } from "../../../raft/mod.ts";
import { type FetchedView, fetchView } from "../../../raft/rsm/service/client/view_fetch.ts";
import type { LayerContext, Program } from "../../support/layers.ts";

type Cluster = LayerContext["cluster"];

/** A state on disk that outlives its processes. */
export class Database {
  lines: string[];
  position: Uint8Array | null = null;
  /** Whether `reset` refuses to lose data, as the guide's does. */
  isGuarded = false;
  /** The `canRebuild` of each reset. */
  readonly resets: boolean[] = [];
  readonly warnings: string[] = [];

  constructor(lines: readonly string[] = []) {
    this.lines = [...lines];
  }

  /** Kills the process on a machine, and starts one on this database. */
  start(cluster: Cluster, id: string, options: Parameters<Cluster["start"]>[1] = {}): Promise<Program> {
    cluster.kill(id);
    return cluster.start(id, {
      durableOf: (program) => this.#open(program),
      onEvent: ({ event, message }) => event === "stateRebuilt" && this.warnings.push(message),
      ...options,
    });
  }

  #open(program: Program): DurableState {
    program.lines = [...this.lines];
    return {
      position: () => this.position,
      commit: (position) => Object.assign(this, { position, lines: [...program.lines] }),
      reset: async ({ canRebuild } = { canRebuild: false }) => {
        this.resets.push(canRebuild);
        if (this.isGuarded && !canRebuild && this.lines.length > 0) throw new Error("it has data");
        this.lines = [];
        program.lines = [];
        await sleep(program.options.platform.clock, 1);
        this.position = null;
      },
    };
  }
}

/** Fetches a backup into memory. */
export async function fetchBackup(cluster: Pick<Cluster, "addresses" | "platform">): Promise<Backup> {
  return await backupOf(await fetchView(cluster.addresses, cluster.platform()));
}

/** Reads the rest of a view into memory. */
export async function backupOf(view: FetchedView): Promise<Backup> {
  const parts = await Array.fromAsync(view.chunks, (chunk) => chunk.slice());
  async function* chunks(): AsyncGenerator<Uint8Array> {
    yield* parts;
  }
  const { applied: last, clusterTimeMs } = (await openSnapshot(chunks())).header;
  return { info: { ...view.node, last, clusterTimeMs, bytes: 0 }, chunks };
}

/** Checks the lines in a backup. */
export async function assertHolds(backup: Backup, lines: readonly string[]): Promise<void> {
  const { chunks } = await openSnapshot(backup.chunks());
  const texts = await Array.fromAsync(chunks, (chunk) => new TextDecoder().decode(chunk));
  assertEquals(JSON.parse(texts.join("")), lines);
}

/** Runs `work`, and crashes n1 at its disk event of this number. Returns false if `work` ends first. */
export async function crashesAt(
  cluster: Cluster,
  step: number,
  kind: "process" | "power",
  work: () => Promise<unknown>,
): Promise<boolean> {
  const { disk } = cluster.simulation.process("n1");
  const crashed = Promise.withResolvers<boolean>();
  let left = step;
  disk.observer = () => {
    if (left-- !== 0) return;
    cluster.kill("n1", kind);
    crashed.resolve(true);
  };
  const hasCrashed = await Promise.race([crashed.promise, work().then(() => false)]);
  disk.observer = null;
  return hasCrashed;
}
