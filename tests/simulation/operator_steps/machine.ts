/**
 * One machine of the search: its node, the node's settings, and its data directory.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { sleep } from "../../../raft/common/ports/clock.ts";
import { messageOf } from "../../../raft/common/errors/errors.ts";
import type { NodeOptions, Platform } from "../../../raft/mod.ts";
import { readMeta } from "../../../raft/storage/meta.ts";
import type { DirectoryImage, SimulatedProcess } from "../../../raft/testing/mod.ts";
import { type Library, type Program, startProgram } from "./layers.ts";
import type { LayerName } from "./sequences.ts";

export const dataDir = "data";

export type Settings = Pick<NodeOptions, "id" | "listen" | "peers" | "join" | "isSingleNode">;

/** Matches what every state begins with, except that of a cluster which empty nodes have bootstrapped by accident. */
export const dataPattern = /<write 1>|<imported>/;

export class Machine {
  /** Also the name of its node, unless a restore has led to another. */
  readonly name: string;
  readonly process: SimulatedProcess;
  readonly library: Library;
  /** What the node starts with. Only advice and restores change it. */
  settings: Settings;
  /** Null while the node is down or starting. */
  program: Program | null = null;
  /** The cluster of the running node, or "". */
  clusterId = "";
  /** Why the node refused to start, or stopped by itself. Empty otherwise. */
  failure = "";
  /** Every cluster in which the node has run. */
  readonly clusterIds = new Set<string>();
  /** What {@link resetSettings} returns to; null if these are in use. */
  #usualSettings: Settings | null = null;
  /** The directories that were moved aside. */
  readonly #aside: DirectoryImage[] = [];
  readonly #layer: LayerName;

  constructor(process: SimulatedProcess, layer: LayerName, library: Library, settings: Settings) {
    this.name = settings.id;
    this.process = process;
    this.#layer = layer;
    this.library = library;
    this.settings = settings;
  }

  get address(): string {
    return this.settings.listen;
  }

  get leads(): boolean {
    return this.clusterId !== "" && this.program?.node.status().role === "leader";
  }

  /** What the node says to its operator. */
  get message(): string {
    return this.program?.node.status().waiting ?? this.failure;
  }

  /** Whether its directory has the deployment's data, of any age. */
  get hasData(): boolean {
    return dataPattern.test(this.text());
  }

  get hasUsualSettings(): boolean {
    return this.#usualSettings === null;
  }

  /** Uses settings that suit only the present directory. */
  overrideSettings(settings: Settings): void {
    this.#usualSettings ??= this.settings;
    this.settings = settings;
  }

  resetSettings(): void {
    this.settings = this.#usualSettings ?? this.settings;
    this.#usualSettings = null;
  }

  /** Starts the node, unless it runs. */
  start(): void {
    if (this.process.isAlive) return;
    this.failure = "";
    const platform = this.process.start();
    const life = this.process.lives;
    const fail = (error: unknown): void => {
      if (error === null || this.process.lives !== life) return;
      this.stop();
      this.failure = messageOf(error);
    };
    const options = { ...this.settings, dataDir, platform, onEvent() {}, onStopped: fail };
    startProgram(this.#layer, this.library, options).then(async (program) => {
      await this.#readClusterId(platform);
      this.program = program;
      while (this.clusterId === "") {
        await sleep(platform.clock, 200);
        await this.#readClusterId(platform);
      }
    }, fail);
  }

  /** The lower layers do not report it. */
  async #readClusterId(platform: Platform): Promise<void> {
    this.clusterId = (await readMeta(platform.fileSystem(dataDir))).meta.clusterId;
    if (this.clusterId !== "") this.clusterIds.add(this.clusterId);
  }

  /** Stops the node gracefully, so that a leader hands over first. */
  async close(): Promise<void> {
    await this.program?.close();
    this.stop();
  }

  stop(kind: "process" | "power" = "process"): void {
    this.process.kill({ kind });
    this.program = null;
    this.clusterId = "";
    this.failure = "";
  }

  /** Stops the node, and runs a command in its place. Returns the command's error message, or "". */
  async command(run: (platform: Platform) => Promise<unknown>): Promise<string> {
    this.stop();
    const failure = await run(this.process.start()).then(() => "", messageOf);
    this.stop();
    return failure;
  }

  image(): DirectoryImage {
    return this.process.disk.image(dataDir);
  }

  /** Stops the node, and replaces its directory with a copy of `image`. */
  replaceDirectory(image: DirectoryImage = new Map()): void {
    this.stop();
    this.process.disk.restore(dataDir, image, true);
  }

  moveAside(): void {
    this.#aside.push(this.image());
    this.replaceDirectory();
    this.resetSettings();
  }

  /** Returns the content of the files that the node uses. */
  text(): string {
    return [...this.image()].filter(([name]) => !name.startsWith("damaged-")).map(([, bytes]) => textOf(bytes)).join();
  }

  /** Returns the content of all files, including those that were moved aside. */
  allText(): string {
    return [this.image(), ...this.#aside].flatMap((image) => [...image.values()].map(textOf)).join();
  }

  describe(): string {
    if (this.program === null) return `${this.name} ${this.process.isAlive ? "starts" : "is down"}. ${this.failure}`;
    const { role } = this.program.node.status();
    return `${this.name} is ${role} in ${this.clusterId || "no cluster"}. ${this.message}`;
  }
}

/** Returns one character for each byte. */
export function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}
