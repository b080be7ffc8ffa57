/**
 * Compares the replicas' state digests at the same log index, to find out whether a replica has diverged.
 *
 * A *checkpoint* is a log index at which the replicas compare their states, normally every {@link checkpointEntries}
 * entries. At each checkpoint a node sends the digest of its state to all other members. Each node compares the
 * received digests with its own digest for the same index. Majorities are counted in the Raft configuration that was
 * active at that index:
 *
 * - If a majority has a different digest, this node has diverged and stops.
 * - If a majority agrees with this node, any member with a different digest has diverged and will detect that itself.
 * - If all voters have sent a digest and no digest has a majority, every node stops. This happens when the two nodes of
 *   a two-node cluster differ, or when all nodes of a three-node cluster differ from each other.
 * - If the digests differ, none has a majority, and some are still missing, the comparison is *undecided*. This node
 *   then requests the missing digests at each election timeout, and stops after {@link maxUndecidedTimeouts} timeouts
 *   without a decision. The wait also ends if this node agrees with the majority at a later index. A diverged digest
 *   never matches again, so this node must have been correct at the earlier index too.
 *
 * When a received digest differs from a node's own, the node replies once with its own digest. So a member that was
 * offline during the comparison still learns the result when it reaches the checkpoint and sends its digest. Lost
 * messages are harmless, because the next checkpoint repeats the comparison. Learners send and receive digests, but do
 * not count towards a majority.
 *
 * @module
 */
import { rejoinAdvice } from "../../common/errors/advice.ts";
import { hasQuorum, isVoter, membersOf } from "../../core/configuration.ts";
import type { StateDigest } from "../../core/message.ts";
import type { Configuration, LogIndex, NodeId } from "../../core/types.ts";
import type { NodeContext } from "../contracts/context.ts";
import { shareAcrossCopies } from "../../common/errors/errors.ts";

/** Checkpoint interval, in entries. Digests are compared at indexes that are multiples of this number. */
export const checkpointEntries = 256;

/** Which replica is wrong. */
export type DivergenceVerdict =
  /** This replica is wrong, because a majority has a different state. */
  | "minority"
  /** The wrong replica cannot be identified, because no state has a majority. */
  | "noMajority";

/**
 * Reports that the replicas' states differ although they have applied the same commands. This replica may be the wrong
 * one, so it has stopped to avoid serving wrong data. See `replica_check.ts`.
 */
export class DivergenceError extends Error {
  /** The class name, for logs. */
  override readonly name = "DivergenceError";
  /** The log index at which the difference was found. The states may have diverged earlier. */
  readonly index: LogIndex;
  /** Which replica is wrong. */
  readonly verdict: DivergenceVerdict;

  /** `found` lists the digests: "n1 has 1a2b3c4d, n2 has 5e6f7a8b". */
  constructor(index: LogIndex, verdict: DivergenceVerdict, found: string) {
    super(
      `Cannot continue: the replicas' states differ at index ${index} (${found}). ` +
        (verdict === "minority"
          ? "A majority has a different state, so this node stops serving. Restart it, so that it restores its " +
            "snapshot and replays its log. If it stops again, its snapshot is wrong too. In that case, " +
            `${rejoinAdvice({ name: "this node" })}. The other members then bring it up to date.`
          : "No state has a majority, so the correct one is unknown, and every node stops. Keep copies of all data " +
            "directories. Find out which node is correct, run `balsa disk recover DIR --accept-loss` on it, and " +
            "follow the steps that it prints."),
    );
    this.index = index;
    this.verdict = verdict;
  }

  static {
    shareAcrossCopies(this, "DivergenceError");
  }
}

/**
 * The digest algorithms, which `rsm/machine/replica_digest.ts` describes. A changed computation needs a new number. A
 * digest of another algorithm counts as missing.
 */
export const digestVersions = { history: 1, interval: 2 } as const;

/**
 * Number of checkpoints for which this node keeps its own and the other members' digests. A node that lags further
 * behind normally catches up from a snapshot, and so skips the older checkpoints.
 */
const maxCheckpoints = 1024;

/** How long a disagreement may stay undecided, in election timeouts. */
const maxUndecidedTimeouts = 10;

type Digest = Pick<StateDigest, "digest" | "version">;

interface OwnDigest extends Digest {
  readonly configuration: Configuration;
  /** Members that have been sent this digest as a reply. */
  readonly answered: Set<NodeId>;
}

/** Compares this replica's digests with those of the other replicas. */
export class ReplicaCheck {
  readonly #node: NodeContext;
  /** This node's digests by log index, in ascending order. */
  readonly #ownDigests = new Map<LogIndex, OwnDigest>();
  /** The other members' digests by log index. The indexes are in the order in which their first digest arrived. */
  readonly #received = new Map<LogIndex, Map<NodeId, Digest>>();
  /**
   * The indexes at which digests differ and no digest has a majority yet. The value is the number of election timeouts
   * for which the index has been undecided.
   */
  readonly #undecided = new Map<LogIndex, number>();
  /** Members for which a `stateDiffers` event has already been emitted. */
  readonly #reported = new Set<NodeId>();
  #agreedIndex: LogIndex = 0;

  constructor(node: NodeContext) {
    this.#node = node;
  }

  /** The last index at which a majority, including this node, had the same state; 0 if there is none yet. */
  get agreedIndex(): LogIndex {
    return this.#agreedIndex;
  }

  /**
   * Records that this node's state has `digest` at `index`. Indexes ascend, but a restarted node replays its log and so
   * reports earlier indexes again.
   */
  reached(index: LogIndex, digest: number, version: number = digestVersions.history): void {
    const configuration = this.#node.raft.log.configurationAt(index);
    const own = { digest, version, configuration, answered: new Set<NodeId>() };
    this.#ownDigests.set(index, own);
    dropOldest(this.#ownDigests);
    this.#broadcast(index, own, false);
    this.#evaluate(index);
  }

  /** Handles another member's digest. */
  receive({ from, version, index, digest, isQuestion }: StateDigest): void {
    let received = this.#received.get(index);
    if (received === undefined) {
      received = new Map();
      this.#received.set(index, received);
      dropOldest(this.#received);
    }
    received.set(from, { digest, version });
    const own = this.#ownDigests.get(index);
    if (own?.version !== version) return;
    if (isQuestion || (own.digest !== digest && !own.answered.has(from))) {
      own.answered.add(from);
      this.#send(from, index, own, false);
    }
    this.#evaluate(index);
  }

  /**
   * Requests the other members' digests at `index`. This node may have missed them when they were broadcast, and a
   * member that agrees with this node resends its digest only on request.
   */
  ask(index: LogIndex): void {
    const own = this.#ownDigests.get(index);
    if (own !== undefined) this.#broadcast(index, own, true);
  }

  /** Called once per election timeout. */
  tick(): void {
    for (const [index, timeouts] of this.#undecided) {
      const own = this.#ownDigests.get(index);
      if (own === undefined) {
        this.#undecided.delete(index);
      } else if (timeouts + 1 >= maxUndecidedTimeouts) {
        return this.#stop(index, "noMajority");
      } else {
        this.#undecided.set(index, timeouts + 1);
        this.#broadcast(index, own, true);
      }
    }
  }

  /** Called when a snapshot has replaced the state, which invalidates this node's earlier digests. */
  restored(): void {
    this.#ownDigests.clear();
    this.#undecided.clear();
  }

  #evaluate(index: LogIndex): void {
    const own = this.#ownDigests.get(index);
    if (own === undefined) return;
    const received = this.#comparable(index);
    if (received.size === 0) return;
    const { configuration, digest } = own;
    const digestOf = (member: NodeId): number | undefined => member === this.#node.id ? digest : received.get(member);
    const hasMajority = (value: number): boolean => hasQuorum(configuration, (member) => digestOf(member) === value);
    const others = [...received].filter(([member, value]) => value !== digest && isVoter(configuration, member));
    if (hasMajority(digest)) return this.#agree(index, others.map(([member]) => member));
    // No other voter currently has a different digest.
    if (others.length === 0) return void this.#undecided.delete(index);
    if (others.some(([, value]) => hasMajority(value))) return this.#stop(index, "minority");
    const voters = [...configuration.voters, ...configuration.outgoing];
    if (voters.every((member) => digestOf(member) !== undefined)) return this.#stop(index, "noMajority");
    if (this.#undecided.has(index)) return;
    this.#undecided.set(index, 0);
    this.#broadcast(index, own, true);
  }

  /** Returns the other members' digests at `index` that have the algorithm of this node's digest. */
  #comparable(index: LogIndex): Map<NodeId, number> {
    const own = this.#ownDigests.get(index);
    const digests = new Map<NodeId, number>();
    for (const [member, { digest, version }] of this.#received.get(index) ?? []) {
      if (version === own?.version) digests.set(member, digest);
    }
    return digests;
  }

  /** Called when a majority has the same digest as this node. */
  #agree(index: LogIndex, wrong: readonly NodeId[]): void {
    for (const earlier of this.#undecided.keys()) if (earlier <= index) this.#undecided.delete(earlier);
    if (index > this.#agreedIndex) this.#agreedIndex = index;
    for (const member of wrong) {
      if (this.#reported.has(member)) continue;
      this.#reported.add(member);
      this.#node.emit?.(
        "stateDiffers",
        `The state of ${member} differs from that of a majority at index ${index} (${this.#describe(index)}): ` +
          `that member must stop, and this node continues`,
      );
    }
  }

  #stop(index: LogIndex, verdict: DivergenceVerdict): void {
    this.#undecided.clear();
    this.#node.fail(new DivergenceError(index, verdict, this.#describe(index)));
  }

  #describe(index: LogIndex): string {
    const { id } = this.#node;
    const digests = this.#comparable(index);
    const own = this.#ownDigests.get(index);
    if (own !== undefined) digests.set(id, own.digest);
    return [...digests].sort().map(([member, digest]) => `${member} has ${hex(digest)}`).join(", ");
  }

  #broadcast(index: LogIndex, own: OwnDigest, isQuestion: boolean): void {
    for (const member of membersOf(own.configuration)) {
      if (member !== this.#node.id) this.#send(member, index, own, isQuestion);
    }
  }

  #send(to: NodeId, index: LogIndex, { digest, version }: Digest, isQuestion: boolean): void {
    const { id, raft, send } = this.#node;
    const statement = { version, index, digest, isQuestion };
    send({ type: "StateDigest", from: id, to, term: raft.currentTerm, ...statement });
  }
}

function dropOldest(map: Map<LogIndex, unknown>): void {
  if (map.size <= maxCheckpoints) return;
  for (const index of map.keys()) {
    map.delete(index);
    return;
  }
}

function hex(digest: number): string {
  return digest.toString(16).padStart(8, "0");
}
