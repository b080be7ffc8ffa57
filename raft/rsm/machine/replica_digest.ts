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
 *
 * That digest of the whole *history* ends when `apply` first returns a promise. Releases up to 0.5.0 mixed in the promise
 * instead of its value, and their snapshots preserve that, so correct replicas could differ. From then on the replica
 * reports a digest of the *interval* since the last multiple of {@link checkpointEntries}, which those releases ignore.
 * It is the same whether or not a command has waited. It forgets a wrong result after one comparison, and is unknown
 * for the interval in which a snapshot was restored. A replica also reports it after it has restored a snapshot without
 * a history, so the comparison goes on if `apply` stops waiting.
 *
 * @module
 */
import { crc32, mixWord } from "../../common/encoding/checksums.ts";
import type { Entry } from "../../core/types.ts";
import type { ApplierProgress } from "../../node/contracts/durable_state.ts";
import { checkpointEntries, digestVersions } from "../../node/apply/replica_check.ts";

/** The digest of a replica that has applied nothing. */
const emptyDigest = 0x62616c73;

const kindWords: Readonly<Record<Entry["kind"], number>> = { command: 1, noop: 2, configuration: 3 };

/** The running digest of one replica. */
export class ReplicaDigest {
  readonly #hashesCommands: boolean;
  readonly #isService: boolean;
  /** The two digests, as signed 32-bit integers; null if unknown. */
  #history: number | null = emptyDigest;
  #interval: number | null = null;
  #version: number = digestVersions.history;

  /** Set `hashesCommands` if the machine has no `digest()` method. */
  constructor(hashesCommands: boolean, { isService = false }: { readonly isService?: boolean | undefined } = {}) {
    this.#isService = isService;
    this.#hashesCommands = hashesCommands;
  }

  /** The digest to compare, an integer in [0, 2^32); null if there is none. */
  get word(): number | null {
    return unsigned(this.#version === digestVersions.history ? this.#history : this.#interval);
  }

  /** The algorithm of {@link word}. */
  get version(): number {
    return this.#version;
  }

  /** The digest to store in a snapshot, an integer in [0, 2^32); null if there is none. */
  get history(): number | null {
    return unsigned(this.#history);
  }

  /** Everything that {@link resume} needs. */
  get progress(): ApplierProgress {
    return [this.#history, this.#interval, this.#version];
  }

  /** Mixes in an applied entry. */
  entry(entry: Entry): void {
    if (entry.index % checkpointEntries === 1) this.#interval = emptyDigest;
    this.mix(entry.index * 4 + kindWords[entry.kind]);
    this.mix(entry.term);
    if (this.#hashesCommands && entry.kind === "command") this.mix(crc32(entry.data));
  }

  /** Mixes in the digest of a result, or of the state at a checkpoint. */
  mix(digest: number): void {
    if (this.#history !== null) this.#history = mixWord(this.#history, digest);
    if (this.#interval !== null) this.#interval = mixWord(this.#interval, digest);
  }

  /** Called when `apply` has returned a promise. */
  waited(): void {
    this.#history = null;
    this.#version = digestVersions.interval;
  }

  /** Continues from the {@link history} in a snapshot. */
  restored(history: number | null): void {
    this.#history = history === null ? null : history | 0;
    this.#interval = null;
    // A service never waits. Its upgrade may need an agreement, which older members cannot give for an interval.
    if (history === null && !this.#isService) this.#version = digestVersions.interval;
  }

  /** Continues from an earlier {@link progress}. */
  resume([history = null, interval = null, version]: ApplierProgress): void {
    this.#history = history;
    this.#interval = interval;
    this.#version = version ?? digestVersions.history;
  }
}

function unsigned(word: number | null): number | null {
  return word === null ? null : word >>> 0;
}
