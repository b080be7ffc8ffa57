/**
 * Instruments production code without adding hooks to it. While an observer is installed, the central methods also call
 * the observer: those that pass an input to the Raft core (a *step*), a message to the transport, or a command to the
 * state machine. The methods are patched on the prototypes, so the observer sees the very objects that production code
 * creates.
 *
 * @module
 */
import type { Outcome } from "../../../kv/state/store.ts";
import type { KvAnswer } from "../../../kv/operations/answers.ts";
import type { Operation } from "../../../kv/operations/mod.ts";
import type { KvQuery } from "../../../kv/operations/queries.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import type { Message, ProposalOutcome, RaftEvent } from "../../../raft/core/message.ts";
import type { Membership } from "../../../raft/core/configuration.ts";
import { Raft } from "../../../raft/core/raft.ts";
import type { NodeId } from "../../../raft/core/types.ts";
import { OperatorChanges } from "../../../raft/members/leader/operator_changes.ts";
import type { MemberChange, MemberReply } from "../../../raft/members/shared/protocol.ts";
import { RaftNode } from "../../../raft/node/node.ts";
import type { ReadIndexCallback } from "../../../raft/node/pending/reads.ts";
import type { ApplyContext } from "../../../raft/rsm/machine/state_machine.ts";
import type { CommandContext } from "../../../raft/rsm/service/served_machine.ts";
import type { SessionCommand, SessionResult } from "../../../raft/rsm/service/protocol.ts";
import { Sessions } from "../../../raft/rsm/service/server/sessions.ts";
import { FileStorage } from "../../../raft/storage/file_storage.ts";
import type { WriteBatch } from "../../../raft/storage/storage.ts";
import { TcpTransport } from "../../../raft/wire/tcp_transport.ts";

/** A server's state machine: the store, wrapped in the session layer. */
export type KvReplica = { readonly inner: KvMachine } & Sessions<Operation, Outcome, KvQuery, KvAnswer>;
/** The command in a log entry. */
export type KvCommand = SessionCommand<Operation>;
/** The result of a command. */
export type KvResult = SessionResult<Outcome>;

/** An input of the core. */
export type CoreEvent = RaftEvent | { readonly type: "propose" | "changeConfiguration" };

/** Receives all observed events. Must not throw, since it is called in the middle of production code. */
export interface Observer {
  /** A core is about to take a step. */
  beforeStep(raft: Raft, event: CoreEvent): void;
  /** The core has completed the step without throwing. */
  afterStep(raft: Raft, event: CoreEvent): void;
  /**
   * A core is polled for pending work. This shows which node's code is executing now, even if its core has not just
   * taken a step.
   */
  asked(raft: Raft): void;
  /**
   * A node received a lease read. `isAnswered` is true if the node answered immediately, and false if it must contact a
   * quorum first.
   */
  readByLease(id: NodeId, isAnswered: boolean): void;
  /** A node starts to handle a request for a change of members. It calls the result when it has replied. */
  requested(change: MemberChange): () => void;
  /** A message is handed to the transport. */
  sent(message: Message): void;
  /** A batch of log writes has become durable. The node that requested the write has not been notified yet. */
  written(storage: FileStorage, batch: WriteBatch): void;
  /** A store has executed one operation. The command of a log entry may contain several operations. */
  operated(store: KvMachine, operation: Operation, context: CommandContext, outcome: Outcome, previousMs: number): void;
  /** A machine has executed the command of an entry. */
  executed(machine: KvReplica, command: KvCommand, context: ApplyContext, result: KvResult): void;
  /** A machine's state is about to be replaced by a snapshot. */
  restoring(machine: KvReplica): void;
}

/** The timestamp of a proposed entry. */
type Time = [clusterTimeMs: number, elapsedMs?: number];

/** Installs an observer until it is disposed of. Only one can be installed at a time. */
export function observe(observer: Observer): Disposable {
  const { step, propose, changeConfiguration, hasReady } = Raft.prototype;
  const { readLease } = RaftNode.prototype;
  const { change: changeMembers } = OperatorChanges.prototype;
  const { send } = TcpTransport.prototype;
  const { write } = FileStorage.prototype;
  const { apply, restore } = Sessions.prototype as KvReplica;
  const operate = KvMachine.prototype.apply;
  const observed = <Outcome>(raft: Raft, event: CoreEvent, act: () => Outcome): Outcome => {
    observer.beforeStep(raft, event);
    const outcome = act();
    observer.afterStep(raft, event);
    return outcome;
  };
  Raft.prototype.step = function (event: RaftEvent): void {
    observed(this, event, () => step.call(this, event));
  };
  Raft.prototype.propose = function (command: Uint8Array, ...time: Time): ProposalOutcome {
    return observed(this, { type: "propose" }, () => propose.call(this, command, ...time));
  };
  Raft.prototype.changeConfiguration = function (membership: Membership, ...time: Time): ProposalOutcome {
    const change = (): ProposalOutcome => changeConfiguration.call(this, membership, ...time);
    return observed(this, { type: "changeConfiguration" }, change);
  };
  Raft.prototype.hasReady = function (): boolean {
    observer.asked(this);
    return hasReady.call(this);
  };
  RaftNode.prototype.readLease = function (callback: ReadIndexCallback, timeoutMs: number): void {
    let isAnswered = false;
    readLease.call(this, (outcome) => {
      isAnswered = outcome.kind === "ready";
      callback(outcome);
    }, timeoutMs);
    observer.readByLease(this.id, isAnswered);
  };
  OperatorChanges.prototype.change = function (change: MemberChange, requester: NodeId): Promise<MemberReply> {
    const onReplied = observer.requested(change);
    const reply = changeMembers.call(this, change, requester);
    reply.then(onReplied, onReplied);
    return reply;
  };
  TcpTransport.prototype.send = function (message: Message): void {
    observer.sent(message);
    send.call(this, message);
  };
  FileStorage.prototype.write = async function (batch: WriteBatch): Promise<void> {
    await write.call(this, batch);
    observer.written(this, batch);
  };
  KvMachine.prototype.apply = function (operation: Operation, context: CommandContext): Outcome {
    const previousMs = this.state.clusterTimeMs;
    const outcome = operate.call(this, operation, context);
    observer.operated(this, operation, context, outcome, previousMs);
    return outcome;
  };
  const replica: Pick<KvReplica, "apply" | "restore"> = {
    apply(this: KvReplica, command: KvCommand, context: ApplyContext): KvResult {
      const result = apply.call(this, command, context);
      observer.executed(this, command, context, result);
      return result;
    },
    restore(this: KvReplica, chunks: AsyncIterable<Uint8Array>): Promise<void> {
      observer.restoring(this);
      return restore.call(this, chunks);
    },
  };
  Object.assign(Sessions.prototype, replica);
  return {
    [Symbol.dispose]() {
      Object.assign(Raft.prototype, { step, propose, changeConfiguration, hasReady });
      RaftNode.prototype.readLease = readLease;
      OperatorChanges.prototype.change = changeMembers;
      TcpTransport.prototype.send = send;
      FileStorage.prototype.write = write;
      KvMachine.prototype.apply = operate;
      Object.assign(Sessions.prototype, { apply, restore });
    },
  };
}
