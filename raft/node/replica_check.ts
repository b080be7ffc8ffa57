/**
 * Digests of the replicas' states, compared at equal indexes to find out which replica is wrong.
 *
 * At each checkpoint a node sends the digest of its state to all other members. Each node evaluates the digests that it
 * has received for an index against the configuration active at that index:
 *
 * - A majority has a different digest: this node has diverged, and stops.
 * - A majority, including this node, agrees: any member with a different digest has diverged, and will detect that itself.
 * - All voters have sent a digest, and none has a majority (two nodes that differ, or three that all do): every node
 *   stops.
 * - Digests differ, and the missing ones would decide: this node requests them at each election timeout, and stops if the
 *   result is still undecided after {@link maxUndecidedTimeouts} timeouts. Agreement with the majority at a later index
 *   also settles it, because diverged states stay different.
 *
 * A node that receives a digest different from its own replies once with its own, so a node that was offline during the
 * comparison learns the result later. Lost messages are harmless, because the next checkpoint repeats the comparison.
 * Learners send and receive digests, but do not count towards a majority.
 *
 * @module
 */
import { hasQuorum, isVoter, membersOf } from "../core/configuration.ts";
import type { StateDigest } from "../core/message.ts";
import type { Configuration, Entry, LogIndex, NodeId } from "../core/types.ts";
import { crc32, mixWord } from "../encoding/checksums.ts";
import type { NodeContext } from "./context.ts";

/** Digests are compared at indexes that are multiples of this. */
export const checkpointEntries = 256;

/** The digest of a replica that has applied nothing. */
const emptyDigest = 0x62616c73;

const kindWords: Readonly<Record<Entry["kind"], number>> = { command: 1, noop: 2, configuration: 3 };

/**
 * A 32-bit digest of everything that a replica has applied: the position and kind of each entry, the result of each command,
 * and at every checkpoint the state itself, if the machine has a digest of it. Replicas that have applied the same entries
 * have the same digest. Once a replica has diverged, its digest stays different, because mixing equal words into different
 * digests leaves them different. So the next comparison makes up for a missed one. Every snapshot contains the digest
 * (`state_machine.ts`), which continues from there after a restore.
 *
 * A comparison detects:
 *
 * - a command that had a different result on one node, or was repeated or skipped there: always;
 * - a diverged state: at the next checkpoint if the machine has a `digest()` that covers the difference; otherwise as soon as
 *   it affects a result;
 * - different commands: by their effects; for a machine without `digest()` also by their bytes;
 * - a snapshot that restores to a different state than the original: immediately and locally, if the machine has `digest()`.
 *
 * It does not detect a bug that affects all replicas equally, wrong answers to queries, or memory corruption if the digest is
 * updated incrementally instead of computed from the state (`KvStateMachine.digest` therefore verifies some keys on each call).
 * Detection lags by up to {@link checkpointEntries} entries and one message.
 *
 * It costs a few multiplications per entry and a few more per result. It never recomputes a hash that the machine stores.
 */
export class ReplicaDigest {
  /** A 32-bit integer, signed. */
  #state: number;
  readonly #hashesCommands: boolean;

  /** Continues from `word`. Set `hashesCommands` if the machine has no digest of its state. */
  constructor(hashesCommands: boolean, word: number = emptyDigest) {
    this.#hashesCommands = hashesCommands;
    this.#state = word | 0;
  }

  /** The digest; an integer in [0, 2^32). */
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
  /** This replica: a majority has a different state. */
  | "minority"
  /** Unknown: no state has a majority. */
  | "noMajority";

/**
 * Replicas that have applied the same commands have different states, and this replica may be the wrong one. It has
 * stopped to avoid serving wrong data. See `replica_check.ts`.
 */
export class DivergenceError extends Error {
  /** The class name, for logs. */
  override readonly name = "DivergenceError";
  /** Where the difference was found; the states may have diverged earlier. */
  readonly index: LogIndex;
  /** Which replica is wrong. */
  readonly verdict: DivergenceVerdict;

  /** `found` lists the digests: "n1 has 1a2b3c4d, n2 has 5e6f7a8b". */
  constructor(index: LogIndex, verdict: DivergenceVerdict, found: string) {
    super(
      `Cannot continue: the replicas' states differ at index ${index} (${found}). ` +
        (verdict === "minority"
          ? "A majority has a different state, so this node stops serving. Restart it: it restores its snapshot and " +
            "replays its log. If it stops again, its snapshot is wrong too: move its data directory away and start it " +
            "empty, and the others bring it up to date."
          : "No state has a majority, so the correct one is unknown, and every node stops. Keep copies of all data " +
            "directories; find out which is correct, and start the other nodes empty."),
    );
    this.index = index;
    this.verdict = verdict;
  }
}

/** Version of the digest algorithm. Increment it when the computation changes. */
const digestVersion = 1;

/**
 * How many checkpoints are kept, for this node and for the others. A node that lags further behind needs a snapshot.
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

/** Compares this replica's digests with the others'. */
export class ReplicaCheck {
  readonly #node: NodeContext;
  /** By index, ascending. */
  readonly #ownDigests = new Map<LogIndex, OwnDigest>();
  /** By index, in the order of the first message. */
  readonly #received = new Map<LogIndex, Map<NodeId, number>>();
  /** Undecided indexes, each with the number of election timeouts that it has been undecided. */
  readonly #undecided = new Map<LogIndex, number>();
  /** Members whose wrong state was reported. */
  readonly #reported = new Set<NodeId>();
  #agreedIndex: LogIndex = 0;

  constructor(node: NodeContext) {
    this.#node = node;
  }

  /** The last index at which a majority, including this node, had the same state; 0 if there is none yet. */
  get agreedIndex(): LogIndex {
    return this.#agreedIndex;
  }

  /** Records that this node's state has `digest` at `index`. Indexes ascend, except after a restart. */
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
   * Requests the other members' digests at `index`. Members with a matching digest have sent it only once, and this
   * node may have missed that message.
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
    // No digest differs, or not any more.
    if (others.length === 0) return void this.#undecided.delete(index);
    if (others.some(([, value]) => hasMajority(value))) return this.#stop(index, "minority");
    const voters = [...configuration.voters, ...configuration.outgoing];
    if (voters.every((member) => digestOf(member) !== undefined)) return this.#stop(index, "noMajority");
    if (this.#undecided.has(index)) return;
    this.#undecided.set(index, 0);
    this.#broadcast(index, own, true);
  }

  /** Called when a majority has this node's digest. */
  #agree(index: LogIndex, wrong: readonly NodeId[]): void {
    for (const earlier of this.#undecided.keys()) if (earlier <= index) this.#undecided.delete(earlier);
    if (index > this.#agreedIndex) this.#agreedIndex = index;
    for (const member of wrong) {
      if (this.#reported.has(member)) continue;
      this.#reported.add(member);
      this.#node.tell?.(
        "stateDiffers",
        `The state of ${member} differs from that of a majority at index ${index} (${this.#describe(index)}): ` +
          `it must stop, and this node continues`,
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
