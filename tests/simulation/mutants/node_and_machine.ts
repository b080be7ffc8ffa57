/**
 * Bugs in a node's driver, its connections, and the replicated state machine on top of it.
 *
 * @module
 */
import type { Mutant } from "./mutant.ts";

const node = "raft/node/node.ts";
const writer = "raft/node/log_writer.ts";
const driver = "raft/node/state_machine_driver.ts";
const commands = "raft/node/commands.ts";
const sessions = "raft/service/server/sessions.ts";

export const nodeMutants: readonly Mutant[] = [
  {
    name: "promises-leave-before-the-write",
    origin: "paper Figure 2: state is updated on stable storage before responding",
    knownBug: 17,
    file: writer,
    find: "    this.#writing = Promise.resolve().then(() => storage.write(batch)).then(",
    replace: `    for (const message of batch.messagesAfterPersist) this.#node.send(message);
    this.#writing = storage.write(batch).then(`,
    whyItMatters: "a power loss undoes votes and acknowledgements that were already sent",
  },
  {
    name: "failed-write-called-done",
    origin: "after a failed fsync, the contents of the disk are unknown (fsyncgate, PostgreSQL 2018)",
    file: writer,
    find: `        if (error instanceof DiskFullError) this.#onDiskFull(error);
        else fail(error);`,
    replace: "        if (!this.#isStopped) this.#written(batch);",
    whyItMatters: "a node with a broken disk acknowledges entries that it has not stored",
  },
  {
    name: "log-without-a-bound",
    origin: "the log must not keep growing while a slow snapshot is written (specific to Balsa)",
    file: node,
    find: "quota?.bytes(log.unpersistedBytes) ?? Infinity",
    replace: "Infinity",
    whyItMatters: "with a slow disk, the log grows without bound, on disk and in memory",
    focus: "disks",
    provokes: ["log-bound"],
  },
  {
    name: "applied-in-reverse",
    origin: "paper Figure 3, State Machine Safety",
    file: "raft/node/apply.ts",
    find: "this.#batches.push(known);",
    replace: "this.#batches.push(known.map((own, at) => ({ ...known.at(-1 - at) ?? own, index: own.index })));",
    whyItMatters: "replicas that batch the log differently reach different states",
    provokes: ["state-machine-safety"],
  },
  {
    name: "entries-applied-during-a-restore",
    origin: "etcd 13766: state and applied index diverge",
    knownBug: 18,
    file: "raft/node/apply.ts",
    // Leaving `#restoring` unset disables both guards that test it: `hasWork` and the loop in `run`. Disabling only one
    // guard has no effect.
    find: "this.#restoring = applier.restore(snapshot, storage.readSnapshot()).then(",
    replace: "applier.restore(snapshot, storage.readSnapshot()).then(",
    whyItMatters: "entries change a state that is about to be replaced",
    focus: "absences",
  },
  {
    name: "snapshot-not-restored",
    origin: "paper Figure 13, receiver step 8: reset the state machine using the snapshot's contents",
    knownBug: 18,
    file: driver,
    find: "await this.#options.machine.restore(machineChunks);",
    replace: "for await (const _ of machineChunks);",
    whyItMatters: "a replica that received a snapshot continues from its old state",
  },
  {
    name: "snapshot-of-a-later-state",
    origin: "etcd 17780: the saved state does not match the saved index",
    knownBug: 18,
    file: "kv/machine/machine.ts",
    find: `      entries: store.singlePass(),`,
    replace: `      get entries() {
        return store.singlePass();
      },`,
    whyItMatters: "a snapshot holds the effects of entries that will be applied again after a restore",
  },
  {
    name: "cluster-time-goes-back",
    origin: "time in a replicated machine must be a function of the log, and monotonic",
    file: "raft/node/timeline.ts",
    find: "if (entry.clusterTimeMs > this.#clusterTimeMs) this.#advanceTime(entry);",
    replace: "if (entry.clusterTimeMs > 0) this.#advanceTime(entry);",
    // Also remove the session layer's own guard against time going back, which would hide the bug. That guard exists
    // because a shard can move to a Raft group whose time is behind.
    also: [{
      file: sessions,
      find: "if (clusterTimeMs > this.#clusterTimeMs) this.#clusterTimeMs = clusterTimeMs;",
      replace: "this.#clusterTimeMs = clusterTimeMs;",
    }],
    whyItMatters: "expired items come back, and ordering by time breaks",
    focus: "clocks",
  },
  {
    name: "cluster-time-lost-on-restore",
    origin: "all state that affects results belongs in the snapshot",
    file: driver,
    find: "this.#timeline.restored(header.clusterTimeMs,",
    replace: "this.#timeline.restored(this.clusterTimeMs,",
    also: [{ file: sessions, find: "        this.#clusterTimeMs = head.clusterTimeMs;\n", replace: "" }],
    whyItMatters: "a restored replica expires sessions at a different time than the others",
  },
  {
    name: "waiter-without-term",
    origin: "course notes on Raft: the log index alone does not identify a command; Redis-Raft 23",
    knownBug: 14,
    file: commands,
    find: `      if (proposedIn < term) {
        this.#failSuperseded(proposedIn, slots);
        continue;
      }
      const command = this.#remove(proposedIn, slots, index);
      command?.callback(proposedIn === term ? { kind: "done", result } : this.#slotLost);`,
    replace: `      this.#remove(proposedIn, slots, index)?.callback({ kind: "done", result });`,
    also: [{
      file: commands,
      find: `      if (proposedIn < term) this.#failSuperseded(proposedIn, slots);
      else this.#remove(proposedIn, slots, index)?.callback(this.#slotLost);`,
      replace: `      this.#remove(proposedIn, slots, index)?.callback(this.#slotLost);`,
    }],
    whyItMatters: "a write is reported as done although another entry replaced it",
    focus: "overwrites",
  },
  {
    name: "timeout-reported-as-not-done",
    origin: "Redis-Raft 23",
    knownBug: 14,
    file: commands,
    find: `for (const { callback } of failed) callback({ kind: "unknown", reason });`,
    replace: `for (const { callback } of failed) {
      callback(
        reason === "timeout" ? { kind: "notDone", reason, leader: this.#leader } : { kind: "unknown", reason },
      );
    }`,
    whyItMatters: "a write is reported as not done, and is executed a moment later",
    focus: "timeouts",
  },
  {
    name: "dials-broken-by-each-other",
    origin: "a connection attempt that is always restarted too early never completes (specific to Balsa)",
    file: "raft/wire/peer_link.ts",
    find: "      this.#staleness.next();\n",
    replace: "",
    whyItMatters: "distant nodes that dial each other simultaneously never connect",
    focus: "lines",
  },
  {
    name: "entry-left-out-by-followers",
    origin: "a replica that skips a command differs from the others",
    file: driver,
    find: 'if (entry.kind === "command") {',
    replace: `if (entry.kind === "command") {
        if (entry.index % 97 === 0 && this.#options.node().leader !== this.#options.node().id) continue;`,
    whyItMatters: "a replica silently diverges",
    provokes: ["replica-state", "convergence"],
  },
  {
    name: "state-outlives-the-node",
    origin: "a restarted process has no state except its disk",
    file: "raft/core/state.ts",
    find: "this.electionDeadlineTicks = minTicks + Math.floor(random() * minTicks);",
    replace: `this.electionDeadlineTicks = minTicks + Math.floor(random() * minTicks + drawn++) % minTicks;`,
    also: [{
      file: "raft/core/state.ts",
      find: "/** The state of one node. */",
      replace: "let drawn = 0;\n\n/** The state of one node. */",
    }],
    whyItMatters: "a failing seed cannot be reproduced",
    focus: "founding",
    provokes: ["determinism"],
  },
  {
    name: "true-randomness",
    origin: "a simulation must be reproducible",
    file: node,
    find: "random: () => random.next() };",
    replace: "random: () => Math.random() };",
    whyItMatters: "a failing seed cannot be reproduced",
  },
];
