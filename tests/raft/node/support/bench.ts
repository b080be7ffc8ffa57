/**
 * A single node whose disk and network the test controls.
 *
 * @module
 */
import { emptyConfiguration, simpleConfiguration } from "../../../../raft/core/configuration.ts";
import type { PeerMessage } from "../../../../raft/core/message.ts";
import type { Entry } from "../../../../raft/core/types.ts";
import { RaftNode } from "../../../../raft/node/node.ts";
import type { Applier, RaftNodeOptions } from "../../../../raft/node/contracts/options.ts";
import type { Storage } from "../../../../raft/storage/storage.ts";
import { ManualClock, settle } from "../../../support/manual_clock.ts";
import type { Transport } from "../../../../raft/wire/transport.ts";
import { MemoryStorage } from "../../storage/memory_storage.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";

/** A node whose writes the test can hold back, and whose messages are recorded instead of sent. */
export class Bench {
  readonly clock = new ManualClock();
  readonly storage: MemoryStorage;
  readonly sent: PeerMessage[] = [];
  readonly applied: Entry[] = [];
  readonly stopped: (Error | null)[] = [];
  deliver: (message: PeerMessage) => void = () => {};
  isTransportOpen = true;
  isDiskHeld = false;
  #held: (() => void)[] = [];
  onRestore: () => Promise<void> = () => Promise.resolve();
  onApply: (entries: readonly Entry[]) => void = () => {};
  onSend: (message: PeerMessage) => void = () => {};
  onWrite: () => void = () => {};

  /** With no voters, the node is new and has no configuration. */
  constructor(voters: readonly string[]) {
    const initialConfiguration = voters.length === 0 ? emptyConfiguration : simpleConfiguration(voters);
    this.storage = MemoryStorage.create({ initialConfiguration });
  }

  start(options: Partial<RaftNodeOptions> = {}): Promise<RaftNode> {
    const { storage, clock } = this;
    const applier: Applier = {
      apply: (entries) => {
        this.onApply(entries);
        this.applied.push(...entries);
      },
      restore: () => this.onRestore(),
    };
    const transport: Transport = {
      start: (deliver) => {
        this.deliver = deliver;
      },
      send: (message) => {
        this.sent.push(message);
        this.onSend(message);
      },
      [Symbol.asyncDispose]: () => {
        this.isTransportOpen = false;
        return Promise.resolve();
      },
    };
    const slow: Storage = {
      initial: storage.initial,
      write: async (batch) => {
        this.onWrite();
        if (this.isDiskHeld) await new Promise<void>((resolve) => this.#held.push(resolve));
        await storage.write(batch);
      },
      saveSnapshot: (snapshot, chunks) => storage.saveSnapshot(snapshot, chunks),
      readSnapshot: () => storage.readSnapshot(),
      readSnapshotChunk: (...request) => storage.readSnapshotChunk(...request),
      receiveSnapshotChunk: (...chunk) => storage.receiveSnapshotChunk(...chunk),
      status: () => storage.status(),
      logBytesThrough: (index) => storage.logBytesThrough(index),
      [Symbol.asyncDispose]: () => storage[Symbol.asyncDispose](),
    };
    return RaftNode.start({
      id: "n1",
      storage: slow,
      transport,
      clock,
      random: new SeededRandom(7),
      applier,
      onStopped: (reason) => this.stopped.push(reason),
      ...options,
    });
  }

  /** Completes the writes that were held back. */
  releaseDisk(): Promise<void> {
    this.isDiskHeld = false;
    for (const resolve of this.#held.splice(0)) resolve();
    return settle();
  }

  count(type: PeerMessage["type"]): number {
    return this.sent.filter((message) => message.type === type).length;
  }
}
