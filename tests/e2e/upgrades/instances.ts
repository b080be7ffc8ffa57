/**
 * The processes of an app that embeds its nodes, and has an old and a new release.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { fileURLToPath } from "node:url";
import type { KvServerOptions } from "../../../mod.ts";
import { configFlags } from "../../support/deno_config.ts";
import type { Machines } from "../../support/machines.ts";
import { Subprocess } from "../../support/subprocess.ts";

/** Its JSON is the argument of an instance. */
export interface InstanceOptions {
  readonly node: KvServerOptions;
  readonly release: "old" | "new";
}

export const ids = ["n1", "n2", "n3"];
const deno = [Deno.execPath(), "run", "-qA", ...await configFlags()];

/** The instances. Their nodes have the addresses and directories of some {@link Machines}. */
export class Instances implements AsyncDisposable {
  readonly running = new Map<string, Subprocess>();
  readonly #all: Subprocess[] = [];
  readonly #machines: Machines;
  readonly #program: string;

  /** `program` is a file of this folder. */
  constructor(machines: Machines, program: string) {
    this.#machines = machines;
    this.#program = fileURLToPath(new URL(program, import.meta.url));
  }

  start(id: string, release: InstanceOptions["release"]): Subprocess {
    const peers = Object.fromEntries(ids.map((id) => [id, this.#machines.peers[id]!]));
    const node = { id, listen: peers[id], peers, dataDir: this.#machines.dataDir(id) };
    const instance = new Subprocess([...deno, this.#program, JSON.stringify({ node, release })]);
    this.running.set(id, instance);
    this.#all.push(instance);
    return instance;
  }

  async stop(id: string): Promise<void> {
    const instance = this.running.get(id)!;
    assertEquals(await instance.stop("SIGTERM"), 0, instance.printed);
  }

  /** Returns the rest of each line that any instance has begun with this word. */
  reported(word: string): string[] {
    return this.#all.flatMap(({ output }) => output.match(new RegExp(`(?<=^${word} ).*(?=\n)`, "gm")) ?? []);
  }

  /** Kills the leader, and returns its name. If it is none of `candidates`, the first of them is made the leader. */
  async killLeader(...candidates: string[]): Promise<string> {
    const machines = this.#machines;
    for (;;) {
      for (const id of candidates) {
        if ((await machines.status(id))?.role !== "leader") continue;
        const instance = this.running.get(id)!;
        assertEquals(await instance.stop("SIGKILL"), 128 + 9, instance.printed);
        return id;
      }
      await machines.balsaOk("leader", "transfer", candidates[0]!, ...machines.serversFlag(...ids));
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#all.map((instance) => instance[Symbol.asyncDispose]()));
  }
}
