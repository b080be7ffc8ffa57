/**
 * Flips one bit in the directory of a single store with default options, and counts the keys that come back. It uses only
 * published names, so a copy runs in the checkout of a release.
 *
 * @module
 */
import { KvServer } from "../../../../mod.ts";
import { sleep } from "../../../../raft/common/ports/clock.ts";
import { salvageDataDirectory, StorageError } from "../../../../raft/mod.ts";
import { type DirectoryImage, SeededRandom, Simulation } from "../../../../raft/testing/mod.ts";
import { flipBit } from "../../../support/simulated_disks.ts";

const dataDir = "/data";
const keysPerRound = 10;
const keyOf = (number: number): string => `key/${String(number).padStart(6, "0")}`;

/** A store's life, and how often its directory is damaged afterwards. */
export interface Sweep {
  readonly seed: number;
  /** A multiple of 10. They are written by ten runs. */
  readonly keys: number;
  /** The pause after every ten keys, in milliseconds. */
  readonly pauseMs: number;
  /** How each run ends. */
  readonly ending: "close" | "kill";
  readonly flips: number;
}

/** The outcome of one flipped bit. */
export interface Flip {
  readonly file: string;
  /** The keys that came back. They are always the first ones. */
  readonly keys: number;
  readonly neededSalvage: boolean;
}

/** The result of a sweep. */
export interface SweepResult {
  /** The number of keys in the newest snapshot of any kind. */
  readonly savedKeys: number;
  readonly flips: readonly Flip[];
}

/** Writes the keys, and damages copies of the directory. Every byte of the log and the snapshots is equally likely. */
export async function sweepDamage(sweep: Sweep): Promise<SweepResult> {
  using simulation = new Simulation({ seed: sweep.seed });
  return await simulation.run(async () => {
    const store = new SingleStore(simulation);
    const indexes = await store.live(sweep);
    const files = store.disk.image(dataDir);
    const random = new SeededRandom(sweep.seed);
    const flips: Flip[] = [];
    while (flips.length < sweep.flips) {
      const { file, offset } = randomPlace(files, random);
      store.disk.restore(dataDir, files);
      flipBit(store.disk, dataDir, file, offset, offset % 8);
      flips.push({ file, ...await store.recover() });
    }
    const savedIndex = Math.max(...[...files.keys()].map((name) => Number(/^snapshot-(\d+)/.exec(name)?.[1] ?? 0)));
    return { savedKeys: keysPerRound * indexes.filter((index) => index <= savedIndex).length, flips };
  }, { timeoutMs: 24 * 3_600_000 });
}

function randomPlace(files: DirectoryImage, random: SeededRandom): { file: string; offset: number } {
  const data = [...files].filter(([name]) => /^(wal|snapshot)-/.test(name));
  let offset = Math.floor(random.next() * data.reduce((sum, [, bytes]) => sum + bytes.length, 0));
  for (const [file, { length }] of data) {
    if (offset < length) return { file, offset };
    offset -= length;
  }
  throw new Error("The directory has no data");
}

class SingleStore {
  readonly #simulation: Simulation;

  constructor(simulation: Simulation) {
    this.#simulation = simulation;
  }

  get disk() {
    return this.#simulation.process("n1").disk;
  }

  /** Returns the log index after each round of keys. */
  async live({ keys, pauseMs, ending }: Sweep): Promise<number[]> {
    const indexes: number[] = [];
    for (let run = 1; run <= 10; run++) {
      const server = await this.#start();
      const clerk = server.clerk();
      while (indexes.length * keysPerRound < keys * run / 10) {
        await sleep(this.#simulation.clock, pauseMs);
        const numbers = Array.from({ length: keysPerRound }, (_, at) => indexes.length * keysPerRound + at);
        await Promise.all(numbers.map((number) => clerk.put(keyOf(number), "x".repeat(200))));
        indexes.push(server.status().lastApplied);
      }
      if (ending === "close") await clerk.close().then(() => server.close());
    }
    this.#simulation.process("n1").kill();
    return indexes;
  }

  /** Starts the store, after a salvage if it refuses. */
  async recover(): Promise<Omit<Flip, "file">> {
    const started = await this.#start().catch(nullIfRefused);
    const server = started ??
      await salvageDataDirectory(dataDir, this.#restart()).then(() => this.#start(), nullIfRefused);
    if (server === null) return { keys: 0, neededSalvage: true };
    const clerk = server.clerk();
    const keys = await clerk.count({ prefix: "key/" });
    if (keys > 0 && await clerk.get(keyOf(keys - 1)) === "") throw new Error(`The ${keys} keys have a gap`);
    this.#simulation.process("n1").kill();
    return { keys, neededSalvage: started === null };
  }

  #start(): Promise<KvServer> {
    return KvServer.start({ dataDir, platform: this.#restart() });
  }

  #restart() {
    const process = this.#simulation.process("n1");
    process.kill();
    return process.start();
  }
}

function nullIfRefused(error: unknown): null {
  if (error instanceof StorageError) return null;
  throw error;
}
