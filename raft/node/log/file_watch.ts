/**
 * Checks every second, and before an orderly stop, that the node's files are still in its data directory, and reports
 * what the storage has done about missing ones (`storage/missing_files.ts`). One check runs at a time. A failed one is
 * reported and repeated; it never stops the node, whose memory may hold the only copy.
 *
 * @module
 */
import { messageOf } from "../../common/errors/errors.ts";
import type { FileFindings } from "../../storage/storage.ts";
import type { NodeContext } from "../contracts/context.ts";
import type { DamageResponse } from "./damage.ts";

/** The pause between two checks, in milliseconds. */
const intervalMs = 1_000;
/** The pause after a failure, in milliseconds. Each attempt may fill the disk for a moment. */
const retryMs = 30_000;

const advice = "Keep clean-up jobs away from the data directory";

/** Watches the files of one node. */
export class FileWatch {
  readonly #node: NodeContext;
  readonly #damage: DamageResponse;
  /** In monotonic milliseconds. */
  #dueMs = 0;
  /** The check in flight. It never rejects. */
  #checking: Promise<void> | null = null;

  constructor(node: NodeContext, damage: DamageResponse) {
    this.#node = node;
    this.#damage = damage;
  }

  /** Whether other programs can reach the node's files. */
  get isNeeded(): boolean {
    return this.#node.storage.checkFiles !== undefined;
  }

  /** Starts a check if one is due. Call it once per election timeout. */
  tick(): void {
    if (this.isNeeded && this.#node.clock.monotonicMs() >= this.#dueMs) void this.#start();
  }

  /** Resolves after a check that has begun after this call. */
  async checkNow(): Promise<void> {
    await this.#checking;
    await this.#start();
  }

  /** Resolves when the storage is no longer in use. */
  async idle(): Promise<void> {
    await this.#checking;
  }

  #start(): Promise<void> {
    this.#checking ??= this.#check().finally(() => this.#checking = null);
    return this.#checking;
  }

  async #check(): Promise<void> {
    const { storage, clock, emit } = this.#node;
    try {
      const findings = await storage.checkFiles?.();
      if (findings !== undefined) this.#report(findings);
      this.#dueMs = clock.monotonicMs() + intervalMs;
    } catch (error) {
      this.#dueMs = clock.monotonicMs() + retryMs;
      emit?.(
        "damageFound",
        "Files of the data directory were deleted or replaced, and the node cannot write them back yet. Do not stop it " +
          `until it reports that it has, or else save a backup first. The reason: ${messageOf(error)}`,
      );
    }
  }

  #report({ writtenBack, lost, lostIndex }: FileFindings): void {
    if (writtenBack.length > 0) {
      const found = `Another program has deleted or replaced ${writtenBack.join(", ")}`;
      this.#node.emit?.("damageFound", `${found}. The node has written it back. ${advice}`);
    }
    if (lost.length > 0) {
      this.#damage.entriesLost(`Another program has deleted or overwritten ${lost.join(", ")}. ${advice}`, lostIndex);
    }
  }
}
