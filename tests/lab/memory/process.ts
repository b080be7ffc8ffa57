/**
 * Runs one memory test in a separate process that can force garbage collection:
 * `deno run -A --v8-flags=--expose-gc process.ts SUITE/NAME CLIENTS memory|tcp`. Prints a {@link MemoryReport} as JSON.
 *
 * The disk is real, so that persisted data does not count as memory, unless the test sets `isDiskSmall`. Unless TCP is
 * requested, the network is in memory, so that 100,000 clients do not exhaust the machine's ports.
 *
 * @module
 */
import { Clerk, KvServer, MemoryPlatform, type Platform, realPlatform } from "../../../mod.ts";
import { memoryCases } from "../scenarios/memory.ts";
import type { MemoryBench, MemoryCase } from "./memory_case.ts";
import { reachableBytes } from "./reachable_bytes.ts";

/** The output of the process. */
export interface MemoryReport {
  /** The growth of reachable memory, in bytes. */
  readonly growthBytes: number;
  /** The number of calls made. */
  readonly operations: number;
  /** Duration of the test itself. */
  readonly seconds: number;
}

/** The log size that triggers a snapshot. It is small so that the log does not dominate the measurement. */
const maxRaftState = 256 * 1024;

/** The number of clients in the warm-up run. With fewer, V8's optimized code would count as a megabyte of growth. */
const warmClients = 10_000;

/** The maximum time to wait for in-flight work to complete, in milliseconds. */
const settleMs = 10_000;

/**
 * Returns the reachable bytes once in-flight work has completed. Such work includes connections that are closing and a
 * snapshot in progress, which retains the state that it is writing. Polls until the result is at most `enoughBytes`, or
 * until the timeout.
 */
async function settledBytes(server: KvServer, enoughBytes: number): Promise<number> {
  const endMs = performance.now() + settleMs;
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, 100));
    server.status();
    const bytes = reachableBytes();
    if (bytes <= enoughBytes || performance.now() >= endMs) return bytes;
  }
}

function platformInMemory({ isDiskSmall = false }: MemoryCase): Platform {
  const memory = new MemoryPlatform();
  return isDiskSmall ? memory : { ...realPlatform, network: memory.network };
}

/**
 * The encoders share buffers that grow to the largest message, once in a process. Whether a test's large read needs
 * them depends on timing, because an embedded node may answer within the call.
 */
async function growEncoders(): Promise<void> {
  const platform = new MemoryPlatform();
  await using server = await KvServer.start({ listen: "127.0.0.1:0", dataDir: "/data", platform });
  await using clerk = new Clerk([server.address], { network: platform.network });
  await clerk.put("k", "x".repeat(1_000_000));
  await clerk.get("k");
}

/**
 * Runs a test once and reports the memory growth. If `isMeasured` is true, waits up to {@link settleMs} for the growth
 * to fall within the test's limit. The warm-up run passes false.
 */
async function runOnce(test: MemoryCase, clients: number, network: "memory" | "tcp", isMeasured: boolean) {
  const dataDir = await Deno.makeTempDir();
  const platform = network === "tcp" ? realPlatform : platformInMemory(test);
  const address = "127.0.0.1:0";
  try {
    await using server = await KvServer.start({
      id: "n1",
      listen: address,
      peers: { n1: address },
      dataDir,
      platform,
      maxRaftState,
    });
    const bench: MemoryBench = { clients, clerk: (options) => server.clerk(options) };
    await test.prepare?.(bench);
    const before = await settledBytes(server, Infinity);
    const startedMs = performance.now();
    const operations = await test.run(bench);
    const seconds = (performance.now() - startedMs) / 1000;
    const enoughBytes = isMeasured ? before + test.limitBytes(clients) : Infinity;
    const growthBytes = await settledBytes(server, enoughBytes) - before;
    return { growthBytes, operations, seconds } satisfies MemoryReport;
  } finally {
    await Deno.remove(dataDir, { recursive: true });
  }
}

if (import.meta.main) {
  const [name, clients, network] = Deno.args;
  const test = memoryCases.find((candidate) => `${candidate.suite}/${candidate.name}` === name);
  if (test === undefined) throw new Error(`Cannot run ${name}: there is no such memory test`);
  const where = network === "tcp" ? "tcp" : "memory";
  await growEncoders();
  await runOnce(test, warmClients, where, false);
  console.log(JSON.stringify(await runOnce(test, Number(clients), where, true)));
}
