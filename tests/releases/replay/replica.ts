/**
 * Applies a log to a state machine as a node does, and writes a transcript of everything that replicas must agree on:
 * the bytes of each entry, its result, the digests, and the bytes of snapshots.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { sourceOf, type StateMachine } from "../../../raft/rsm/machine/state_machine.ts";
import type { SeededRandom } from "../../../raft/testing/seeded_random.ts";
import type { Machines } from "./machines.ts";

/** Returns 64 bits of the SHA-256 hash, in hex. */
export function hashOf(data: string | Uint8Array): string {
  return createHash("sha256").update(data).digest("hex").slice(0, 16);
}

/** Returns JSON that does not depend on the order of properties, with hashes instead of bytes. */
function canonical(value: unknown): string {
  return JSON.stringify(value, (_, part: unknown) => {
    if (part instanceof Uint8Array) return `${part.length} bytes ${hashOf(part)}`;
    if (typeof part !== "object" || part === null || Array.isArray(part)) return part;
    return Object.fromEntries(Object.entries(part).sort(([left], [right]) => left < right ? -1 : 1));
  });
}

export class Transcript {
  readonly lines: string[] = [];
  /** The distinct kinds of results, refusals and errors. They show what the log covers. */
  readonly outcomes: Set<string> = new Set();

  write(...parts: readonly unknown[]): void {
    this.lines.push(canonical(parts));
  }

  /** Adds the outcomes that occur in a result. Numbers are masked, so that few distinct outcomes remain. */
  addOutcomes(result: unknown): void {
    if (Array.isArray(result)) return result.forEach((one) => this.addOutcomes(one));
    if (typeof result !== "object" || result === null) return;
    const { kind, reason, problem, message, results } = result as Readonly<Record<string, unknown>>;
    const words = [kind, reason, problem, message].filter((word) => typeof word === "string" && word !== "");
    if (words.length > 0) this.outcomes.add(words.join(": ").replace(/\d+/g, "N").slice(0, 200));
    this.addOutcomes(results);
  }
}

/** One run of a seeded log. */
export interface Run {
  readonly machines: Machines;
  /** The log uses nothing newer than this version, whatever the code supports. */
  readonly clusterVersion: number;
  readonly random: SeededRandom;
  readonly transcript: Transcript;
}

/** The number of entries between two snapshots. */
const snapshotInterval = 40;

export class Replica<Command, Result, Machine extends StateMachine<Command, Result, never, unknown>> {
  machine: Machine;
  term = 1;
  /** The timestamp of the next entry. */
  nowMs = 1_790_000_000_000;
  readonly #run: Run;
  readonly #create: () => Machine;
  #clusterVersion: number;
  #index = 0;

  constructor(run: Run, create: () => Machine) {
    this.#run = run;
    this.#clusterVersion = run.clusterVersion;
    this.#create = create;
    this.machine = create();
    this.machine.usesVersion?.(run.clusterVersion, this.nowMs);
  }

  /** Makes this the replica of a cluster that was bootstrapped at its version, rather than upgraded to it. */
  bootstrap(): void {
    if (this.#clusterVersion >= 7) this.machine.bootstrapped?.(this.nowMs);
  }

  /** Applies the switch to a higher cluster version. */
  switchTo(clusterVersion: number): void {
    this.#clusterVersion = clusterVersion;
    this.machine.usesVersion?.(clusterVersion, this.nowMs);
    this.#run.transcript.write("switch", clusterVersion, this.machine.digest?.(), this.machine.newerDigest?.());
  }

  /** Applies an entry. `shown` selects the part of the result that releases must agree on. */
  async apply(command: Command, shown: (result: Result) => unknown = (result) => result): Promise<Result> {
    const { machine, term, nowMs } = this;
    const { transcript } = this.#run;
    const codec = machine.commandCodec;
    if (codec === undefined) throw new Error("the machine has no codec");
    const entry = codec.encode(command).slice();
    const since = codec.sinceOf?.(command) ?? 0;
    if (since > this.#clusterVersion) throw new Error(`${canonical(command)} requires cluster version ${since}`);
    const result = machine.apply(codec.decode(entry.slice()), { index: ++this.#index, term, clusterTimeMs: nowMs });
    const digests = [machine.digestOfResult?.(result), machine.digest?.(), machine.newerDigest?.()];
    transcript.write(this.#index, entry, shown(result), digests);
    transcript.addOutcomes(shown(result));
    if (this.#index % snapshotInterval === 0) await this.snapshot();
    return result;
  }

  /** Takes a snapshot. With `restarts`, or else half of the time, the log continues on a machine that restores it. */
  async snapshot({ restarts = false } = {}): Promise<void> {
    const { transcript, random } = this.#run;
    const source = this.machine.snapshot();
    const chunks = await Array.fromAsync(source.chunks(), (chunk) => chunk.slice());
    source.release();
    const bytes = await new Blob(chunks).bytes();
    transcript.write("snapshot", bytes);
    if (!restarts && random.chance(0.5)) return;
    this.machine = this.#create();
    this.machine.usesVersion?.(this.#clusterVersion, this.nowMs);
    await this.machine.restore(sourceOf([bytes]).chunks());
  }

  /** Advances the time. Rarely, sessions expire, the wall clock jumps, or the cluster is recovered from a backup. */
  advanceTime(): void {
    const { random } = this.#run;
    const clusterVersion = this.#clusterVersion;
    this.nowMs += random.chance(0.002) ? 3_700_000 : random.integer(60);
    if (random.chance(0.002)) this.machine.recovered?.(this.nowMs, clusterVersion >= 7 ? this.nowMs + 9 : undefined);
    if (clusterVersion < 7 || !random.chance(0.005)) return;
    this.machine.timeStepped?.(this.nowMs, this.nowMs + 60_000);
    this.nowMs += 60_000;
  }
}
