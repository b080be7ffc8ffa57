/**
 * Ties a node to the process that hosts it. This module detects when a hot reload starts the same node a second time.
 * It also closes the node when `deno serve` shuts down.
 *
 * @module
 */
import { StateError } from "./state/copy.ts";
import type { NodeOptions } from "../embed/open.ts";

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

/** Grace period after SIGTERM, in milliseconds. During this time, the server's last requests may still use the node. */
const gracePeriodMs = 500;

/** How long after SIGTERM a process may go on if it is not known to be `deno serve`, in milliseconds. */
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
  const close = (): void => {
    Deno.removeSignalListener("SIGTERM", close);
    setTimeout(() => void node[Symbol.asyncDispose](), gracePeriodMs);
    // Under `deno run`, this listener has kept the signal from ending the process. So send it again.
    if (!isKnownToServe()) Deno.unrefTimer(setTimeout(() => Deno.kill(Deno.pid, "SIGTERM"), exitTimeoutMs));
  };
  isServed().then((isServed) => isServed && Deno.addSignalListener("SIGTERM", close), () => {});
}

/** Whether this is `deno serve`. Deno has no API for that, so it is known only on Linux and with all permissions. */
function isKnownToServe(): boolean {
  // Reading without the permission would prompt for it.
  if (Deno.permissions.querySync({ name: "read" }).state !== "granted") return false;
  try {
    // The last words are the program's own arguments, and an empty one.
    return Deno.readTextFileSync("/proc/self/cmdline").split("\0").slice(0, -Deno.args.length - 1).includes("serve");
  } catch {
    return false;
  }
}

/** Whether the main module exports a `fetch` handler. */
async function isServed(): Promise<boolean> {
  const main = await import(Deno.mainModule);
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
