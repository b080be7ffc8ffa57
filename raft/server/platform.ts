/**
 * The four interfaces through which a node reaches its real or simulated host: clock, randomness, network and disk.
 *
 * @module
 */
import { type Clock, type Random, realClock, realRandom } from "../common/ports/clock.ts";
import type { FileSystem } from "../common/ports/file_system.ts";
import { MemoryFileSystem, MemoryNetwork } from "../common/platform/memory.ts";
import type { Network } from "../common/ports/network.ts";
import type { WalLimits } from "../storage/wal.ts";
import { OptionsCheck } from "../common/arguments.ts";

/** The machine that a node runs on. */
export interface Platform {
  /** Source of time. */
  readonly clock: Clock;
  /** Source of random numbers. */
  readonly random: Random;
  /** Opens and accepts connections. */
  readonly network: Network;
  /** Returns the file system of a data directory. */
  fileSystem(directory: string): FileSystem;
  /**
   * Sizes of the log segments. Only simulations override the defaults, because their logs are too short to fill a
   * segment.
   */
  readonly walLimits?: Partial<WalLimits>;
  /**
   * The highest cluster version that the node supports; see `core/version.ts`. Overridden only to simulate upgrades.
   */
  readonly version?: number;
  /**
   * The heap limit of the process, in bytes; read from V8 by default. Simulations set it so as not to depend on the
   * host.
   */
  readonly heapLimitBytes?: number;
  /**
   * Returns how many more files and sockets the process may open. The function may stop counting once it reaches
   * `enough`. After a result of Infinity, the node asks again as it gets more connections. `directory` is the node's data directory. Without this function, there is no limit.
   */
  readonly freeDescriptors?: (directory: string, enough: number) => number;
}

/**
 * An in-memory platform for tests. Its files and network exist only in memory, but it runs in real time. It needs no
 * permissions, directory or port, and leaves no files behind. Pass the same platform to all nodes of a cluster, and
 * pass the platform's `network` to their clients. A data directory keeps its files across restarts on the same
 * platform. For faults and virtual time, use `Simulation` from `@balsa/balsa/testing`.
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
  /** Defaults to the real clock. */
  readonly clock: Clock;
  /** Defaults to real random numbers. */
  readonly random: Random;
  /** Connections within this platform. */
  readonly network: Network = new MemoryNetwork();
  readonly #directories = new Map<string, MemoryFileSystem>();

  /** Creates a platform with no files and no listeners. */
  constructor(options: { readonly clock?: Clock; readonly random?: Random } = {}) {
    memoryPlatformCheck.assert("new MemoryPlatform()", options);
    this.clock = options.clock ?? realClock;
    this.random = options.random ?? realRandom;
  }

  /** Returns the file system of a directory. Every call for the same directory returns the same instance. */
  fileSystem(directory: string): FileSystem {
    let fileSystem = this.#directories.get(directory);
    if (fileSystem === undefined) {
      fileSystem = new MemoryFileSystem(directory);
      this.#directories.set(directory, fileSystem);
    }
    return fileSystem;
  }
}

const memoryPlatformCheck = new OptionsCheck<ConstructorParameters<typeof MemoryPlatform>[0]>(TypeError, {
  clock: "object",
  random: "object",
});
