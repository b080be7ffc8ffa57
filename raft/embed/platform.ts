/**
 * The four ports through which a node uses its machine, as one value: a real machine, or a simulated one.
 *
 * @module
 */
import { type Clock, type Random, realClock, realRandom } from "../ports/clock.ts";
import type { FileSystem } from "../ports/file_system.ts";
import { MemoryFileSystem, MemoryNetwork } from "../ports/memory.ts";
import type { Network } from "../ports/network.ts";
import type { WalLimits } from "../storage/wal.ts";

/** The machine that a node runs on. */
export interface Platform {
  /** Time. */
  readonly clock: Clock;
  /** Randomness. */
  readonly random: Random;
  /** Sockets. */
  readonly network: Network;
  /** Returns the files in a data directory. */
  fileSystem(directory: string): FileSystem;
  /** Sizes of the log's segments. Only simulations need other ones than the defaults, as their logs are too short to fill one. */
  readonly walLimits?: Partial<WalLimits>;
  /** What the node understands, see `core/version.ts`; other than the program's own only in simulations of an upgrade. */
  readonly version?: number;
  /** The largest heap that the process can have, in bytes; by default asked of V8. Simulations must not depend on the machine. */
  readonly heapLimitBytes?: number;
}

// Files and network in memory, with real time, for tests.

/**
 * Files and network in memory. It needs no permission, directory or port, and leaves no files. Give the same platform to all
 * nodes of a cluster, and its `network` to their clients. A data directory keeps its files for the next start on the same
 * platform. For faults and virtual time use `Simulation` in `@balsa/balsa/testing`.
 *
 * @example Run three servers in memory, and restart one with its data
 * ```ts
 * import { Clerk, KvServer, MemoryPlatform } from "@balsa/balsa";
 *
 * const platform = new MemoryPlatform();
 * const peers = { n1: "127.0.0.1:1", n2: "127.0.0.1:2", n3: "127.0.0.1:3" };
 * const start = (id: keyof typeof peers) =>
 *   KvServer.start({ id, listen: peers[id], peers, dataDir: id, platform });
 * const n1 = await start("n1");
 * await using _n2 = await start("n2");
 * await using _n3 = await start("n3");
 *
 * await using clerk = new Clerk(Object.values(peers), { network: platform.network });
 * await clerk.put("color", "blue");
 * await n1[Symbol.asyncDispose]();
 * await clerk.append("color", "-green");
 * await using _again = await start("n1");
 * console.log(await clerk.get("color")); // blue-green
 * ```
 */
export class MemoryPlatform implements Platform {
  /** Time: real unless given. */
  readonly clock: Clock;
  /** Randomness: real unless given. */
  readonly random: Random;
  /** Connections within this platform. */
  readonly network: Network = new MemoryNetwork();
  readonly #directories = new Map<string, MemoryFileSystem>();

  /** Creates a platform without files and listeners. */
  constructor(options: { readonly clock?: Clock; readonly random?: Random } = {}) {
    this.clock = options.clock ?? realClock;
    this.random = options.random ?? realRandom;
  }

  /** Returns the files of a directory, the same ones each time. */
  fileSystem(directory: string): FileSystem {
    let fileSystem = this.#directories.get(directory);
    if (fileSystem === undefined) this.#directories.set(directory, fileSystem = new MemoryFileSystem(directory));
    return fileSystem;
  }
}
