/**
 * Ties a node to the process that hosts it. This module detects when a hot reload starts the same node a second time.
 * It also closes the node when `deno serve` shuts down.
 *
 * @module
 */
import { StateError } from "./state/copy.ts";
import type { NodeOptions } from "../../server/open.ts";

/** The nodes of this process by data directory. The map is global, so that it survives a hot reload of this module. */
const nodes: Map<string, string> = Reflect.get(globalThis, Symbol.for("balsa.nodes")) ?? new Map();
Reflect.set(globalThis, Symbol.for("balsa.nodes"), nodes);

/** Registers a node in this process. Throws a {@link StateError} if a node is already running on the same directory. */
export function claimProcess({ id, dataDir }: Pick<NodeOptions, "id" | "dataDir">): Disposable {
  if (nodes.has(dataDir)) {
    throw new StateError(
      `Cannot start node ${id}: this process is already running ${nodes.get(dataDir)} on ${dataDir}, perhaps from ` +
        "before a hot reload. Close it first: `await globalThis.app?.close(); globalThis.app = await replicate(…)`",
    );
  }
  nodes.set(dataDir, id);
  return {
    [Symbol.dispose]() {
      nodes.delete(dataDir);
    },
  };
}

/** The nodes to close on SIGTERM. They share one listener, so that none takes another's for the program's. */
const servedNodes: AsyncDisposable[] = [];

/** Grace period after SIGTERM, in milliseconds. During this time, the server's last requests may still use the node. */
const gracePeriodMs = 500;

/** How long after SIGTERM a process may go on if nothing else handles the signal, in milliseconds. */
const exitTimeoutMs = 5000;

/** How often to check whether the main module has been evaluated, in milliseconds. */
const pollMs = 100;

/**
 * Closes a node on SIGTERM if the program runs under `deno serve`. On that signal, `deno serve` closes its server and
 * then waits until nothing else is open, so an open node would keep the process alive. Programs of 0.3.0 rely on
 * this under `deno run` too, if they export a `fetch` handler and their own listener stops only their server.
 */
export function closeWithServer(node: AsyncDisposable): void {
  if (typeof Deno === "undefined") return;
  isServed().then((isServed) => {
    if (!isServed) return;
    if (servedNodes.length === 0) listenForSigterm();
    servedNodes.push(node);
  }, () => {});
}

/**
 * A listener keeps SIGTERM from ending the process. So if this is the only one, it sends the signal again. If the program
 * or `deno serve` listens too, they decide when the process ends.
 */
function listenForSigterm(): void {
  // Both checks are needed, because an earlier listener may remove itself before this one runs.
  const isFirst = changesCaughtSignals(() => Deno.addSignalListener("SIGTERM", close));
  let signals = 0;
  function close(): void {
    signals++;
    if (signals > 1) return;
    for (const node of servedNodes.splice(0)) setTimeout(() => void node[Symbol.asyncDispose](), gracePeriodMs);
    // An earlier listener may have sent the signal again to end the process, as the npm package signal-exit does.
    if (isFirst) stopListening();
    else setTimeout(stopListening, gracePeriodMs);
  }
  function stopListening(): void {
    const isLast = changesCaughtSignals(() => Deno.removeSignalListener("SIGTERM", close));
    const isUnhandled = isFirst || signals > 1;
    if (isLast && isUnhandled) Deno.unrefTimer(setTimeout(() => Deno.kill(Deno.pid, "SIGTERM"), exitTimeoutMs));
  }
}

/**
 * Whether `action` adds a signal's first listener, or removes its last. Deno has no API for that, but its internal table
 * of resources has one for each caught signal. Without that table the result is false, so no drain is ever cut short.
 */
function changesCaughtSignals(action: () => void): boolean {
  const internals: { core?: { resources?: () => object } } | undefined = Reflect.get(
    Deno,
    Reflect.get(Deno, "internal"),
  );
  const count = (): number =>
    Object.values(internals?.core?.resources?.() ?? {}).filter((kind) => kind === "signal").length;
  const before = count();
  action();
  return count() !== before;
}

/** Whether the main module exports a `fetch` handler. */
async function isServed(): Promise<boolean> {
  const main = await import(/* webpackIgnore: true */ /* @vite-ignore */ Deno.mainModule);
  for (;;) {
    try {
      return typeof main.default?.fetch === "function";
    } catch (error) {
      // The main module is still in a top-level await, possibly waiting for this node to start.
      if (!(error instanceof ReferenceError)) throw error;
    }
    await new Promise<void>((resolve) => Deno.unrefTimer(setTimeout(resolve, pollMs)));
  }
}
