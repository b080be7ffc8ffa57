/**
 * An in-memory disk that outlives processes and may lose unsynced changes in a power failure. It can inject latency,
 * errors, a full disk, and writes that falsely report success.
 *
 * @module
 */
import {
  type CrashPolicy,
  type CrashTally,
  type DirectoryImage,
  DiskDirectory,
  type DiskFile,
} from "./disk_directory.ts";
import type { Incarnation } from "./incarnation.ts";
import type { Scheduler } from "./scheduler.ts";
import type { SeededRandom } from "./seeded_random.ts";
import type { Trace } from "./trace.ts";
import { checks } from "./checks.ts";

/** An operation of a disk. */
export type DiskOperation = "read" | "write" | "truncate" | "sync" | "metadata" | "syncDirectory";

/** The code that represents each operation in the trace. */
const diskOperationCodes: Readonly<Record<DiskOperation, number>> = {
  read: 1,
  write: 2,
  truncate: 3,
  sync: 4,
  metadata: 5,
  syncDirectory: 6,
};

/** Latency of one kind of operation. */
export interface DiskLatency {
  /** Minimum latency in milliseconds. */
  readonly minMs: number;
  /** Maximum latency in milliseconds, not counting stalls. If it is 0, the operation completes immediately. */
  readonly maxMs: number;
  /** Probability of a stall, in [0, 1]. */
  readonly stallProbability?: number;
  /** Maximum stall in milliseconds. */
  readonly stallMs?: number;
}

/** How a simulated disk behaves. */
export interface DiskProfile {
  /** Latency of the operations that the page cache serves: reads, writes, truncations and metadata operations. */
  readonly cached: DiskLatency;
  /** Latency of reads, to simulate page cache misses. Defaults to `cached`. */
  readonly read?: DiskLatency;
  /** Latency of file and directory syncs. */
  readonly sync: DiskLatency;
  /** Size of the disk in bytes. Writes that would exceed this size fail with ENOSPC. */
  readonly capacityBytes: number;
  /**
   * Whether processes that start from now on see the free space, and notice missing files, as on a real disk. Off by
   * default, because a node then reads its log every second, which uses up planned faults and changes a seed's run.
   *
   * @internal
   */
  readonly isShared?: boolean;
}

/** A fast solid-state disk of unlimited size. */
export const defaultDiskProfile: DiskProfile = {
  cached: { minMs: 0, maxMs: 0 },
  sync: { minMs: 0.1, maxMs: 0.5 },
  capacityBytes: Infinity,
};

/**
 * The effect of a fault.
 *
 * - `error` fails the operation, which has no effect. If the operation is a file sync, the file's unsynced changes stay
 *   visible, but the next power failure destroys them.
 * - `short` writes part of the data and then fails.
 * - `lost` does nothing and reports success.
 * - `misdirected` writes to another offset and reports success.
 * - `flip` flips one bit of the data that is read or written, and reports success.
 */
export type DiskFaultEffect = "error" | "short" | "lost" | "misdirected" | "flip";

/** A planned fault. */
export interface DiskFault {
  /** The kind of operation that the fault affects. */
  readonly operation: DiskOperation;
  /** What the fault does to the operation. */
  readonly effect: DiskFaultEffect;
  /** Restricts the fault to files whose name matches. By default it applies to all files. */
  readonly name?: RegExp;
  /** Number of matching operations that succeed before the fault occurs. Default: 0. */
  readonly skip?: number;
  /** Number of operations that the fault affects. Default: 1. */
  readonly times?: number;
  /** Probability that the fault affects a matching operation, in [0, 1]. Default: 1. */
  readonly probability?: number;
  /** The error that the program gets; EIO by default. */
  readonly code?: DiskErrorCode;
}

/** Errors of the operating system. */
export type DiskErrorCode = "EIO" | "ENOSPC";

/** Returns the error for a code, with Deno's message. */
export function diskError(code: DiskErrorCode): Error {
  const message = code === "EIO" ? "Input/output error (os error 5)" : "No space left on device (os error 28)";
  return Object.assign(new Error(message), { code });
}

/** The planned faults of a disk. */
export class DiskFaultPlan {
  readonly #random: SeededRandom;
  readonly #waiting: { readonly fault: DiskFault; toSkip: number; toHit: number }[] = [];
  /** Number of faults that have occurred. */
  hits = 0;
  /** Called for each fault that occurs. */
  onHit: ((fault: DiskFault) => void) | null = null;

  /** Creates an empty plan. */
  constructor(random: SeededRandom) {
    this.#random = random;
  }

  /** Adds a fault. */
  add(fault: DiskFault): void {
    checks.fault.assert("add() or inject()", fault);
    this.#waiting.push({ fault, toSkip: fault.skip ?? 0, toHit: fault.times ?? 1 });
  }

  /** Removes all faults. */
  clear(): void {
    this.#waiting.length = 0;
  }

  /** Returns the fault that affects this operation, or null. */
  strike(operation: DiskOperation, name: string): DiskFault | null {
    for (const waiting of this.#waiting) {
      const { fault } = waiting;
      if (fault.operation !== operation || waiting.toHit <= 0) continue;
      if (fault.name !== undefined && !fault.name.test(name)) continue;
      if (waiting.toSkip-- > 0) continue;
      if (!this.#random.chance(fault.probability ?? 1)) continue;
      waiting.toHit--;
      this.hits++;
      this.onHit?.(fault);
      return fault;
    }
    return null;
  }
}

/** Returns a random latency for an operation, in milliseconds. */
function drawLatencyMs(latency: DiskLatency, random: SeededRandom): number {
  const plainMs = latency.maxMs > latency.minMs ? random.between(latency.minMs, latency.maxMs) : latency.minMs;
  return random.chance(latency.stallProbability ?? 0) ? plainMs + random.next() * (latency.stallMs ?? 0) : plainMs;
}

/** Describes a disk operation to an observer. */
export interface DiskEvent {
  /** The operation's sequence number on this disk, starting at 1. */
  readonly number: number;
  /** The kind of operation. */
  readonly operation: DiskOperation;
  /** The file, or "" for a directory. */
  readonly name: string;
  /**
   * `before` if the operation has not taken effect yet. `after` if the operation has taken effect, but its caller has
   * not yet received the result.
   */
  readonly phase: "before" | "after";
}

/** The disk of one machine. */
export class SimulatedDisk {
  readonly #scheduler: Scheduler;
  readonly #trace: Trace;
  readonly #random: SeededRandom;
  readonly #directories = new Map<string, DiskDirectory>();
  readonly #number: number;
  /** The disk's latency and size. The profile may be replaced at any time. */
  profile: DiskProfile;
  /** The planned faults. */
  readonly faults: DiskFaultPlan;
  /** Called for every operation. The observer may kill the process, which then never gets the result. */
  observer: ((event: DiskEvent) => void) | null = null;
  /** Number of operations. */
  operations = 0;
  /** Number of writes refused because the disk was full. */
  refusals = 0;
  /** Number of syncs of files and directories. */
  syncs = 0;
  /** Number of unsynced changes destroyed by power failures. */
  readonly crashTally: CrashTally = { lost: 0, torn: 0 };

  /** Creates an empty disk. `number` identifies it in the trace. */
  constructor(
    scheduler: Scheduler,
    trace: Trace,
    random: SeededRandom,
    number: number,
    profile: Partial<DiskProfile> = {},
  ) {
    checks.disk.assert("new SimulatedDisk()", profile);
    this.#scheduler = scheduler;
    this.#trace = trace;
    this.#random = random;
    this.#number = number;
    this.profile = { ...defaultDiskProfile, ...profile };
    this.faults = new DiskFaultPlan(random.stream("faults"));
  }

  /** Plans a fault. */
  inject(fault: DiskFault): void {
    this.faults.add(fault);
  }

  /** Simulates a power failure; see {@link CrashPolicy}. All processes that use the disk must be dead. */
  crash(policy: CrashPolicy): void {
    this.#trace.mixText(policy);
    for (const directory of this.#directories.values()) directory.crash(policy, this.#random, this.crashTally);
  }

  /** Returns the names of the files in a directory, sorted. */
  list(directory: string): string[] {
    return this.directory(directory).list();
  }

  /** Returns a copy of a file's bytes. Throws if the file does not exist. */
  bytes(directory: string, name: string): Uint8Array {
    return this.#file(directory, name).read(0, Infinity);
  }

  /** Replaces a file's bytes, durably. Throws if the file does not exist. */
  overwrite(directory: string, name: string, bytes: Uint8Array): void {
    this.#file(directory, name).replace(bytes);
  }

  /** Returns a copy of a directory, like a backup. */
  image(directory: string): DirectoryImage {
    return this.directory(directory).image();
  }

  /**
   * Replaces a directory with an image, such as an older backup or another node's data. An empty map gives an empty
   * directory. If `isCopy` is true, `StorageFile.identity` changes, as it does for files that were copied.
   */
  restore(directory: string, image: DirectoryImage, isCopy = false): void {
    this.directory(directory).restore(image, isCopy);
  }

  /** Returns the directory with that name, creating it on first use. */
  directory(name: string): DiskDirectory {
    let directory = this.#directories.get(name);
    if (directory === undefined) {
      directory = new DiskDirectory(this.#number);
      this.#directories.set(name, directory);
    }
    return directory;
  }

  /** Returns whether the disk has space for `bytes` more bytes. Counts a refusal if not. */
  hasSpaceFor(bytes: number): boolean {
    const { capacityBytes } = this.profile;
    const hasSpace = capacityBytes === Infinity || this.usedBytes + bytes <= capacityBytes;
    if (!hasSpace) this.refusals++;
    return hasSpace;
  }

  /** Total size of all files, in bytes. */
  get usedBytes(): number {
    let used = 0;
    for (const directory of this.#directories.values()) used += directory.bytes;
    return used;
  }

  /** Returns a random integer in [0, bound), to pick the bit or offset of a fault. */
  draw(bound: number): number {
    return this.#random.integer(bound);
  }

  /**
   * Executes an operation for a process. The operation has two steps. First, `begin` is called immediately and returns
   * a completion function. Second, the completion function is called after the disk's latency, even if the process has
   * died by then. The process gets the result only if it is alive.
   */
  operate<T>(
    incarnation: Incarnation,
    operation: DiskOperation,
    name: string,
    begin: (fault: DiskFault | null) => () => T,
  ): Promise<T> {
    if (!incarnation.isAlive) return never();
    const number = ++this.operations;
    this.#trace.mix(this.#number * 16 + diskOperationCodes[operation]);
    this.#trace.mix(number);
    if (this.#trace.recording) {
      this.#trace.line(this.#scheduler.nowMs, `${incarnation.label} disk #${number}: ${operation} ${name}`);
    }
    this.observer?.({ number, operation, name, phase: "before" });
    if (!incarnation.isAlive) return never();
    if (isSync(operation)) this.syncs++;
    const latencyMs = drawLatencyMs(this.#latencyOf(operation), this.#random);
    let finish: () => T;
    try {
      finish = begin(this.faults.strike(operation, name));
    } catch (error) {
      finish = () => {
        throw error;
      };
    }
    const after = (): void => this.observer?.({ number, operation, name, phase: "after" });
    if (latencyMs <= 0) return this.#finishNow(incarnation, finish, after);
    return new Promise((resolve, reject) => {
      this.#scheduler.after(latencyMs, () => {
        this.#settle(finish, after, (value) => incarnation.deliver(() => resolve(value)), (error) => {
          incarnation.deliver(() => reject(error));
        });
      });
    });
  }

  #latencyOf(operation: DiskOperation): DiskLatency {
    const { cached, read = cached, sync } = this.profile;
    return isSync(operation) ? sync : operation === "read" ? read : cached;
  }

  /** Adds written bytes to the hash of the trace. */
  traceBytes(bytes: Uint8Array): void {
    this.#trace.mixBytes(bytes);
  }

  #finishNow<T>(incarnation: Incarnation, finish: () => T, after: () => void): Promise<T> {
    let result: Promise<T> | null = null;
    this.#settle(finish, after, (value) => {
      result = Promise.resolve(value);
    }, (error) => {
      result = Promise.reject(error);
    });
    if (incarnation.isAlive) return result ?? never();
    // The process is dead and will never see the result. If the result is a rejection, mark it as handled.
    (result ?? never<T>()).catch(() => {});
    return never();
  }

  #settle<T>(finish: () => T, after: () => void, resolve: (value: T) => void, reject: (error: unknown) => void): void {
    let value: T;
    try {
      value = finish();
    } catch (error) {
      after();
      return reject(error);
    }
    after();
    resolve(value);
  }

  #file(directory: string, name: string): DiskFile {
    const file = this.directory(directory).find(name);
    if (file === undefined) throw new Error(`No such file on the simulated disk: ${directory}/${name}`);
    return file;
  }
}

function isSync(operation: DiskOperation): boolean {
  return operation === "sync" || operation === "syncDirectory";
}

/** Returns a promise that never settles. Operations of a dead process return such a promise. */
function never<T>(): Promise<T> {
  return new Promise(() => {});
}
