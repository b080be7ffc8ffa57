/**
 * A fake {@link NodeContext}, for testing one component of a node in isolation.
 *
 * @module
 */
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import { Raft } from "../../../../raft/core/raft.ts";
import type { NodeContext } from "../../../../raft/node/contracts/context.ts";
import { defaultTiming } from "../../../../raft/node/contracts/timing.ts";
import type { Storage } from "../../../../raft/storage/storage.ts";
import { currentVersion } from "../../../../raft/core/version.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { testConfig } from "../../core/cluster.ts";
import { MemoryStorage } from "../../storage/memory_storage.ts";

/** The parts of the context that a test overrides. */
export interface ContextOverrides extends Partial<Omit<NodeContext, "storage">> {
  readonly storage?: Partial<Storage>;
}

/** Returns a context whose callbacks do nothing, except for the given overrides. */
export function contextWith({ storage = {}, ...overrides }: ContextOverrides): NodeContext {
  const memory = MemoryStorage.create({ initialConfiguration: simpleConfiguration(["n1", "n2"]) });
  return {
    id: "n1",
    version: currentVersion,
    clock: new ManualClock(),
    timing: defaultTiming,
    raft: new Raft(testConfig("n1"), memory.initial),
    applier: { apply: () => {}, restore: () => Promise.resolve() },
    emit: undefined,
    send: () => {},
    enqueue: () => {},
    wake: () => {},
    fail: () => {},
    ...overrides,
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
