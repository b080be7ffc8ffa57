/**
 * Ties a node to the process that hosts it: detects a second start after a hot reload, and shuts down with `deno serve`.
 *
 * @module
 */
import { StateError } from "./copy.ts";
import type { NodeOptions } from "../embed/open.ts";

/** The nodes of this process, also after a hot reload that has loaded this module again. */
const nodes: Map<string, string> = Reflect.get(globalThis, Symbol.for("balsa.nodes")) ?? new Map();
Reflect.set(globalThis, Symbol.for("balsa.nodes"), nodes);

/** Notes that this process runs a node. Throws a {@link StateError} if it runs the same one already. */
export function claimProcess({ id, dataDir }: Pick<NodeOptions, "id" | "dataDir">): Disposable {
  if (nodes.has(dataDir)) {
    throw new StateError(
      `Cannot start node ${id}: this process runs ${
        nodes.get(dataDir)
      } on ${dataDir} already, perhaps since before a hot ` +
        "reload. Keep the node, `globalThis.app ??= await replicate(…)`, or close it first, `await app[Symbol.asyncDispose]()`",
    );
  }
  nodes.set(dataDir, id);
  return {
    [Symbol.dispose]() {
      nodes.delete(dataDir);
    },
  };
}

/** How long after the signal the server's last requests may still call the node, in milliseconds. */
const lastRequestsMs = 500;

/** How often to look whether the main module has been evaluated, in milliseconds. */
const pollMs = 100;

/**
 * Closes a node at SIGTERM if `deno serve` runs the program. That closes the server, and then waits until nothing else
 * is open. A program that `deno run` runs is ended by the system, or closes its nodes itself.
 */
export function closeWithServer(node: AsyncDisposable): void {
  if (typeof Deno === "undefined") return;
  const close = (): void => {
    Deno.removeSignalListener("SIGTERM", close);
    setTimeout(() => void node[Symbol.asyncDispose](), lastRequestsMs);
  };
  isServed().then((isServed) => isServed && Deno.addSignalListener("SIGTERM", close), () => {});
}

/** Whether the main module exports the handler of a server. */
async function isServed(): Promise<boolean> {
  const main = await import(Deno.mainModule);
  for (;;) {
    try {
      return typeof main.default?.fetch === "function";
    } catch (error) {
      // The module still waits for this node, or for something else.
      if (!(error instanceof ReferenceError)) throw error;
    }
    await new Promise<void>((resolve) => Deno.unrefTimer(setTimeout(resolve, pollMs)));
  }
}
