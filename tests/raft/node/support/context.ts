/**
 * What surrounds a part of a node, for tests of that part alone.
 *
 * @module
 */
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import { Raft } from "../../../../raft/core/raft.ts";
import type { NodeContext } from "../../../../raft/node/context.ts";
import { defaultTiming } from "../../../../raft/node/timing.ts";
import type { Storage } from "../../../../raft/storage/storage.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { testConfig } from "../../core/cluster.ts";
import { MemoryStorage } from "../../storage/memory_storage.ts";

/** The surroundings that matter to a test. */
export interface KnownContext extends Partial<Omit<NodeContext, "storage">> {
  readonly storage?: Partial<Storage>;
}

/** Returns a context in which nothing happens but what the test says. */
export function contextWith({ storage = {}, ...known }: KnownContext): NodeContext {
  const memory = MemoryStorage.create({ initialConfiguration: simpleConfiguration(["n1", "n2"]) });
  return {
    id: "n1",
    version: 3,
    clock: new ManualClock(),
    timing: defaultTiming,
    raft: new Raft(testConfig("n1"), memory.initial),
    applier: { apply: () => {}, restore: () => Promise.resolve() },
    tell: undefined,
    send: () => {},
    enqueue: () => {},
    wake: () => {},
    fail: () => {},
    ...known,
    storage: {
      initial: memory.initial,
      write: (batch) => memory.write(batch),
      saveSnapshot: (snapshot, chunks) => memory.saveSnapshot(snapshot, chunks),
      readSnapshot: () => memory.readSnapshot(),
      readSnapshotChunk: (...request) => memory.readSnapshotChunk(...request),
      receiveSnapshotChunk: (...chunk) => memory.receiveSnapshotChunk(...chunk),
      status: () => memory.status(),
      logBytesThrough: (index) => memory.logBytesThrough(index),
      [Symbol.asyncDispose]: () => memory[Symbol.asyncDispose](),
      ...storage,
    },
  };
}
