/**
 * Bugs in stable storage: durability across crashes, and recovery.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const wal = "raft/storage/wal.ts";
const recovery = "raft/storage/wal_recovery.ts";
const snapshots = "raft/storage/snapshot_store.ts";
const directory = "raft/storage/directory.ts";

export const storageMutants: readonly Mutant[] = [
  {
    name: "log-not-synced",
    origin: "paper Figure 2, persistent state",
    file: wal,
    find: "    await this.#file.sync();\n",
    replace: "",
    whyItMatters: "a power loss destroys acknowledged entries",
  },
  {
    name: "member-id-not-synced",
    origin: "ALICE (OSDI 2014): rename before fsync",
    file: "raft/storage/meta.ts",
    find: "    await file.sync();\n",
    replace: "",
    whyItMatters: "a node loses its identity on power loss",
  },
  {
    name: "new-segment-not-synced",
    origin: "fsync(2): a file's contents and its directory entry are synced separately",
    file: wal,
    find: "    await file.sync();\n    file.close();",
    replace: "    file.close();",
    whyItMatters: "a power loss leaves an empty segment",
    focus: "segments",
  },
  {
    name: "new-segment-without-a-durable-name",
    origin: "fsync(2): a file's contents and its directory entry are synced separately",
    file: wal,
    find: "  await fileSystem.rename(temporary, name);\n  await fileSystem.syncDirectory();",
    replace: "  await fileSystem.rename(temporary, name);",
    whyItMatters: "a power loss destroys the segment and the acknowledged entries in it",
    focus: "segments",
  },
  {
    name: "hard-state-lost-at-a-new-segment",
    origin: "paper Figure 2, persistent state: term and vote",
    knownBug: 17,
    file: wal,
    find: "const opening = { hardState: hardState ?? this.#hardState, entries };",
    replace: "const opening = { hardState: hardState ?? { currentTerm: 0, votedFor: null }, entries };",
    whyItMatters: "deleting old segments deletes term and vote",
  },
  {
    name: "last-entry-left-out-at-replay",
    origin: "qdrant 2508: a bug at the last element of the log; Redis-Raft 14",
    knownBug: 13,
    file: directory,
    find: "const entries: readonly Entry[] = state.suffix.map(({ entry }) => entry);",
    replace: "const entries: readonly Entry[] = state.suffix.slice(0, -1).map(({ entry }) => entry);",
    whyItMatters: "each restart loses an acknowledged entry",
    provokes: ["durable-log"],
  },
  {
    name: "suffix-not-replaced-at-replay",
    origin: "CockroachDB 63302",
    knownBug: 7,
    file: "raft/storage/wal_recovery.ts",
    find: "this.#entries.length = Math.max(0, slot);",
    replace: "if (slot < 0) this.#entries.length = 0;",
    whyItMatters: "truncated entries reappear after a restart",
    provokes: ["node-start"],
  },
  {
    name: "torn-tail-refused",
    origin: "a write that a crash interrupted was never acknowledged",
    knownBug: 12,
    file: recovery,
    find: "if (number !== newest) throw corruptError",
    replace: "if (number <= newest) throw corruptError",
    // With this edit, a torn tail counts as corruption. The automatic log repair then finds that only the tail is
    // missing and rewrites the log, so the node still starts. The only symptom is that every power loss is reported as
    // damage and leaves a copy of the log behind. A check of the data alone would never reveal this bug.
    whyItMatters:
      "every power loss leaves a copy of the log marked as damaged; without repair the node would not start",
    focus: "segments",
    provokes: ["damage"],
  },
  {
    name: "checksums-not-compared",
    origin: "after a torn write, part of the range still holds its previous contents",
    file: "raft/storage/record.ts",
    find: "if (crc32(bytes.subarray(offset + 4, end)) !== checksum) {",
    replace: "if (checksum === 0) {",
    whyItMatters: "a half-written batch is accepted as complete",
  },
  {
    name: "replayed-tail-not-made-durable",
    origin: "bytes read back after a process crash may never have left the page cache",
    file: recovery,
    find: "if (log.torn !== null || log.unproven !== null) await file.sync();",
    replace: "if (log.torn !== null) await file.sync();",
    whyItMatters: "the next power loss destroys entries that a restarted process counted as durable",
  },
  {
    name: "snapshot-not-synced",
    origin: "ALICE (OSDI 2014): rename before fsync; hashicorp/raft 654",
    knownBug: 12,
    file: "raft/storage/snapshot_file.ts",
    find: "      await this.#file.sync();\n",
    replace: "",
    whyItMatters: "a power loss leaves an empty snapshot after the log entries that it covers were deleted",
  },
  {
    name: "unfinished-snapshot-adopted",
    origin: "paper Figure 13: write chunks in order, and wait for the last",
    knownBug: 12,
    file: snapshots,
    find: 'if (!done) return { kind: "partial", nextOffset: receiving.writer.received };',
    replace: 'if (!done && data.length === 0) return { kind: "partial", nextOffset: receiving.writer.received };',
    whyItMatters: "half a snapshot replaces a whole state",
    focus: "chunks",
  },
  {
    name: "snapshot-chunk-at-any-offset",
    origin: "paper Figure 13: write data into the snapshot file at the given offset",
    knownBug: 12,
    file: snapshots,
    find: "if (offset !== nextOffset || crc32(data)",
    replace: "if (offset > nextOffset || crc32(data)",
    whyItMatters: "a duplicated chunk is written to the snapshot twice",
    focus: "chunks",
  },
  {
    name: "replaced-log-comes-back",
    origin: "paper Figure 13, receiver step 7: discard the entire log",
    knownBug: 12,
    file: directory,
    find: "return { snapshot, suffix: [], replaced: true };",
    replace: "return { snapshot, suffix: [], replaced: false };",
    whyItMatters: "a crash between writing the snapshot and resetting the log leaves the two inconsistent",
  },
  {
    name: "refused-batch-not-cut-off",
    origin: "a write that fails on a full disk may leave partial data (specific to Balsa)",
    file: wal,
    find: "    await this.#file.truncate(this.#offset);\n",
    replace: "",
    whyItMatters: "a segment other than the newest has a torn tail, which counts as damage",
    focus: "room",
    provokes: ["damage"],
  },
  {
    name: "cut-not-made-durable-before-a-new-segment",
    origin: "a truncation is in the page cache until an fsync (specific to Balsa)",
    file: wal,
    find: "    if (this.#hasUnsyncedTruncation) await this.#file.sync();\n",
    replace: "",
    whyItMatters: "a power loss undoes the truncation of a segment that is no longer the newest",
    focus: "rollovers",
  },
  {
    name: "full-disk-called-written",
    origin: "a failed write must be reported (specific to Balsa)",
    file: "raft/storage/file_storage.ts",
    find: '    } catch (error) {\n      throw this.#fail("write the log", error);',
    replace:
      '    } catch (error) {\n      if (error instanceof DiskFullError) return;\n      throw this.#fail("write the log", error);',
    whyItMatters: "a node acknowledges entries that did not fit on its disk",
    focus: "room",
  },
];
