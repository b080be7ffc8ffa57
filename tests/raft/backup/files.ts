/**
 * Backups in real files.
 *
 * @module
 */
import type { SavedState } from "../../../raft/backup/file.ts";
import { encodeSnapshotHeader } from "../../../raft/common/encoding/snapshot_header.ts";

/** A new folder, which is deleted with its files. */
export class TemporaryFolder implements Disposable {
  readonly path: string = Deno.makeTempDirSync();

  /** Returns the names of its files, sorted. */
  names(): string[] {
    return [...Deno.readDirSync(this.path)].map(({ name }) => name).sort();
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.path, { recursive: true });
  }
}

/** Returns a state that has only its header. */
export function emptyState(clusterId: string): SavedState {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    const applied = { index: 1, term: 1 };
    yield encodeSnapshotHeader({ clusterTimeMs: 1, applied, replicaDigest: null, machineDigest: null });
  }
  return { clusterName: "balsa", clusterId, chunks: chunks() };
}
