/**
 * Ports for tests. A test finds a port first and uses it later, often in another process, and again after a restart. Other test
 * processes look for ports meanwhile. So each test process has a block of ports for as long as it lives: it listens on the
 * block's first port. Programs that tests start look elsewhere (`shell/process/local_cluster.ts`).
 *
 * @module
 */
import { tryListen } from "../../shell/process/local_cluster.ts";

/** Blocks lie from here on; below, machines have services of their own. */
const firstPort = 10_000;
const blocks = 100;
/** Ports from one block to the next, and those in use of them: a program may take the successors of the port that it is given. */
const blockPorts = 120;
const usedPorts = 110;

/** The block's first port. It is held until the process ends. */
const guard = holdBlock();
let searched = 0;

function holdBlock(): Deno.TcpListener {
  const start = Math.floor(Math.random() * blocks);
  for (let step = 0; step < blocks; step++) {
    const held = tryListen(firstPort + (start + step) % blocks * blockPorts);
    if (held !== null) return held;
  }
  throw new Error(`Cannot find ports for tests: all ${blocks} blocks from ${firstPort} on are held by others`);
}

/** Returns ports that are free now, and that no other call returns. */
export function freePorts(count: number): number[] {
  const held: Deno.TcpListener[] = [];
  try {
    for (let attempt = 0; attempt < usedPorts && held.length < count; attempt++) {
      const listener = tryListen(guard.addr.port + 1 + searched++ % usedPorts);
      if (listener !== null) held.push(listener);
    }
    if (held.length < count) throw new Error(`Cannot find ${count} free ports behind ${guard.addr.port}`);
    return held.map(({ addr }) => addr.port);
  } finally {
    for (const listener of held) listener.close();
  }
}

/** Returns an address on this machine with such a port. */
export function freeAddress(): string {
  return `127.0.0.1:${freePorts(1)}`;
}
