/**
 * Starts the systems whose queues are compared, each with a process that runs `workloads.ts`.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { Subprocess } from "../../support/subprocess.ts";
import { LoadedCluster } from "../load.ts";
import { missingPackages, outputOf, PeerProcesses } from "../peers/processes.ts";
import { bullMqPackage, installIoredis, startValkey, valkeyAdvice, valkeyPackages } from "../peers/valkey.ts";
import type { Load, Workloads } from "./workloads.ts";

const programs = {
  balsa: fileURLToPath(new URL("./balsa.ts", import.meta.url)),
  denoKv: fileURLToPath(new URL("./deno_kv.ts", import.meta.url)),
  bullMq: fileURLToPath(new URL("./bullmq.ts", import.meta.url)),
};
const deno = [Deno.execPath(), "run", "-qA", "--no-config"];

/** The process with a system's producer and workers. */
export class QueueClient implements AsyncDisposable {
  readonly name: string;
  readonly #program: Subprocess;

  constructor(name: string, command: readonly string[]) {
    this.name = name;
    this.#program = new Subprocess(command, { stdin: "piped" });
  }

  get pid(): number {
    return this.#program.process.pid;
  }

  async run<Name extends keyof Workloads>(workload: Name, load: Load): Promise<Awaited<ReturnType<Workloads[Name]>>> {
    const writer = this.#program.process.stdin.getWriter();
    await writer.write(new TextEncoder().encode(`${JSON.stringify([workload, load])}\n`));
    writer.releaseLock();
    const line = await this.#program.line();
    if (line === null) throw new Error(`Cannot measure ${this.name}: ${this.#program.printed}`);
    return JSON.parse(line);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#program[Symbol.asyncDispose]();
  }
}

/** Without addresses, the client embeds a node. */
export function balsaClient(name: string, addresses: readonly string[]): QueueClient {
  return new QueueClient(name, [...deno, "--v8-flags=--expose-gc", programs.balsa, ...addresses]);
}

export function denoKvClient(): QueueClient {
  return new QueueClient("Deno KV, local", [...deno, "--unstable-kv", programs.denoKv]);
}

export async function startBalsa(stack: AsyncDisposableStack, name: string, count: number): Promise<QueueClient> {
  const { nodes } = stack.use(await LoadedCluster.start(count));
  return stack.use(balsaClient(name, nodes.addresses));
}

/** Returns BullMQ on a single Valkey, and on one with two replicas; nothing if a program is missing. */
export async function startBullMq(stack: AsyncDisposableStack): Promise<QueueClient[]> {
  const typeScript = await outputOf("node", ["-p", "process.features.typescript"]).catch(() => "");
  if (!typeScript.startsWith("strip") || (await missingPackages(valkeyPackages)).length > 0) {
    console.error(`Skipping BullMQ, which needs Node 26 or later, and Valkey; ${valkeyAdvice}`);
    return [];
  }
  const processes = stack.use(await PeerProcesses.create());
  const { directory } = processes;
  await installIoredis(directory, bullMqPackage);
  const start = async (name: string, replicas: number): Promise<QueueClient> => {
    const port = await startValkey(processes, replicas);
    return stack.use(new QueueClient(name, ["node", programs.bullMq, directory, `${port}`]));
  };
  return [await start("BullMQ, one Valkey", 0), await start("BullMQ, two replicas", 2)];
}
