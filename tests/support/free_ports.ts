/**
 * Finds free ports for tests. A test picks a port first and binds it later, often in another process and again after a
 * restart, while other test processes are picking ports too. Each test process therefore reserves a block of ports for
 * its lifetime, by listening on the block's first port. Programs that the tests start and that pick their own ports use
 * a different range (`shell/process/local_cluster.ts`).
 *
 * @module
 */
import { tryListen } from "../../shell/process/local_cluster.ts";
import { until } from "./until.ts";

/** The start of the first block. Lower ports are often used by system services. */
const firstPort = 10_000;
const blocks = 100;
/**
 * Number of ports in a block, and how many of them are handed out. The rest are spare, because a program may also bind
 * the few ports that follow the port it was given.
 */
const blockPorts = 120;
const usedPorts = 110;

/** Listens on the block's first port until the process exits. */
const guard = holdBlock();
let searched = 0;

function holdBlock(): Deno.TcpListener {
  const start = Math.floor(Math.random() * blocks);
  for (let step = 0; step < blocks; step++) {
    const held = tryListen(firstPort + (start + step) % blocks * blockPorts);
    if (held !== null) return held;
  }
  throw new Error(
    `Cannot find ports for tests: all ${blocks} blocks from port ${firstPort} are reserved by other processes`,
  );
}

/** Returns ports that are currently free. No other test process receives the same ports. */
export function freePorts(count: number): number[] {
  const held: Deno.TcpListener[] = [];
  try {
    for (let attempt = 0; attempt < usedPorts && held.length < count; attempt++) {
      const listener = tryListen(guard.addr.port + 1 + searched++ % usedPorts);
      if (listener !== null) held.push(listener);
    }
    if (held.length < count) throw new Error(`Cannot find ${count} free ports above ${guard.addr.port}`);
    return held.map(({ addr }) => addr.port);
  } finally {
    for (const listener of held) listener.close();
  }
}

/** Like {@link freePorts}, for a program that numbers its ports from a first one. */
export function consecutivePorts(count: number): number[] {
  for (let attempt = 0; attempt < usedPorts; attempt++) {
    const ports = freePorts(count);
    if (ports.every((port, at) => port - at === ports[0])) return ports;
  }
  throw new Error(`Cannot find ${count} consecutive free ports above ${guard.addr.port}`);
}

/** Waits until a closed server's loopback port is free. Releases up to 0.4 free it shortly after they have closed. */
export function portReleased(address: string): Promise<void> {
  return until(`${address} to be released`, () => {
    using listener = tryListen(Number(address.split(":")[1]));
    return listener !== null;
  });
}

/** Returns a loopback address with a free port. */
export function freeAddress(): string {
  return `127.0.0.1:${freePorts(1)}`;
}
