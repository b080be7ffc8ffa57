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
import { hasQuorum, isVoter, membersOf } from "../core/configuration.ts";
import type { StateDigest } from "../core/message.ts";
import type { Configuration, Entry, LogIndex, NodeId } from "../core/types.ts";
import { crc32, mixWord } from "../common/encoding/checksums.ts";
import type { NodeContext } from "./context.ts";
import { shareAcrossCopies } from "../common/ports/errors.ts";

/** Checkpoint interval, in entries. Digests are compared at indexes that are multiples of this number. */
export const checkpointEntries = 256;

/** The digest of a replica that has applied nothing. */
const emptyDigest = 0x62616c73;

const kindWords: Readonly<Record<Entry["kind"], number>> = { command: 1, noop: 2, configuration: 3 };

/**
 * A 32-bit digest of everything that a replica has applied. It covers the position and kind of each entry and the
 * result of each command. If the state machine has a `digest()` method, it also covers the state at every checkpoint.
 *
 * Replicas that have applied the same entries have the same digest. Once a replica has diverged, its digest stays
 * different, because two different digests remain different when the same value is mixed into both. If a comparison is
 * missed, the next comparison therefore still finds the difference. Every snapshot contains the digest (see
 * `snapshot_header.ts`), so the computation continues from that value after a restore.
 *
 * The following faults are detected:
 *
 * - If one node gets a different result for a command, or repeats or skips a command, that is always detected.
 * - A diverged state is detected at the next checkpoint if the machine's `digest()` covers the difference. Otherwise it
 *   is detected as soon as it affects a result.
 * - If replicas apply different commands at the same index, that is detected once their results or states differ. If
 *   the machine has no `digest()`, the commands' bytes are also hashed, so the next comparison detects the difference.
 * - If the machine has `digest()`, a node immediately detects a snapshot that does not restore to the original state.
 *
 * A comparison does not detect a bug that affects all replicas equally, or wrong answers to queries. It also misses
 * memory corruption if the machine updates its digest incrementally, because such a digest never rereads the stored
 * data. For that reason, each call of `KvStateMachine.digest` checks some values against their stored hashes.
 *
 * Detection of a divergence is delayed by up to {@link checkpointEntries} entries plus one message delay.
 *
 * The digest costs a few multiplications per entry and a few more per result. This class never hashes the state itself;
 * it only mixes in the digest that the machine reports.
 */
export class ReplicaDigest {
  /** The digest, as a signed 32-bit integer. */
  #state: number;
  readonly #hashesCommands: boolean;

  /** Creates a digest with the initial value `word`. Set `hashesCommands` if the machine has no `digest()` method. */
  constructor(hashesCommands: boolean, word: number = emptyDigest) {
    this.#hashesCommands = hashesCommands;
    this.#state = word | 0;
  }

  /** The digest, as an integer in [0, 2^32). */
  get word(): number {
    return this.#state >>> 0;
  }

  /** Mixes in an applied entry. */
  entry(entry: Entry): void {
    const position = mixWord(this.#state, entry.index * 4 + kindWords[entry.kind]);
    this.#state = mixWord(position, entry.term);
    if (this.#hashesCommands && entry.kind === "command") this.#state = mixWord(this.#state, crc32(entry.data));
  }

  /** Mixes in the digest of a result, or of the state at a checkpoint. */
  mix(digest: number): void {
    this.#state = mixWord(this.#state, digest);
  }
}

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
            "snapshot and replays its log. If it stops again, its snapshot is wrong too. In that case, move its data " +
            "directory away and start the node with an empty one. The other members then bring it up to date."
          : "No state has a majority, so the correct one is unknown, and every node stops. Keep copies of all data " +
            "directories. Find out which node is correct, and start the other nodes with empty directories."),
    );
    this.index = index;
    this.verdict = verdict;
  }

  static {
    shareAcrossCopies(this, "DivergenceError");
  }
}

/** Version of the digest algorithm. Increment it when the computation changes. */
const digestVersion = 1;

/**
 * Number of checkpoints for which this node keeps its own and the other members' digests. A node that lags further
 * behind normally catches up from a snapshot, and so skips the older checkpoints.
 */
const maxCheckpoints = 1024;

/** How long a disagreement may stay undecided, in election timeouts. */
const maxUndecidedTimeouts = 10;

interface OwnDigest {
  readonly digest: number;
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
  readonly #received = new Map<LogIndex, Map<NodeId, number>>();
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
  reached(index: LogIndex, digest: number): void {
    const configuration = this.#node.raft.log.configurationAt(index);
    this.#ownDigests.set(index, { digest, configuration, answered: new Set() });
    dropOldest(this.#ownDigests);
    this.#broadcast(index, { digest, configuration }, false);
    this.#evaluate(index);
  }

  /** Handles another member's digest. */
  receive({ from, version, index, digest, isQuestion }: StateDigest): void {
    if (version !== digestVersion) return;
    let received = this.#received.get(index);
    if (received === undefined) {
      received = new Map();
      this.#received.set(index, received);
      dropOldest(this.#received);
    }
    received.set(from, digest);
    const own = this.#ownDigests.get(index);
    if (own === undefined) return;
    if (isQuestion || (own.digest !== digest && !own.answered.has(from))) {
      own.answered.add(from);
      this.#send(from, index, own.digest, false);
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
    const received = this.#received.get(index);
    if (own === undefined || received === undefined) return;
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

  /** Called when a majority has the same digest as this node. */
  #agree(index: LogIndex, wrong: readonly NodeId[]): void {
    for (const earlier of this.#undecided.keys()) if (earlier <= index) this.#undecided.delete(earlier);
    if (index > this.#agreedIndex) this.#agreedIndex = index;
    for (const member of wrong) {
      if (this.#reported.has(member)) continue;
      this.#reported.add(member);
      this.#node.tell?.(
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
    const digests = new Map(this.#received.get(index));
    const own = this.#ownDigests.get(index);
    if (own !== undefined) digests.set(id, own.digest);
    return [...digests].sort().map(([member, digest]) => `${member} has ${hex(digest)}`).join(", ");
  }

  #broadcast(index: LogIndex, own: Pick<OwnDigest, "digest" | "configuration">, isQuestion: boolean): void {
    for (const member of membersOf(own.configuration)) {
      if (member !== this.#node.id) this.#send(member, index, own.digest, isQuestion);
    }
  }

  #send(to: NodeId, index: LogIndex, digest: number, isQuestion: boolean): void {
    const { id, raft, send } = this.#node;
    const statement = { version: digestVersion, index, digest, isQuestion };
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
