/**
 * Detects when a hot reload starts the same node a second time in one process.
 *
 * @module
 */
import { StateError } from "./state/copy.ts";
import type { NodeOptions } from "../../server/open.ts";
import { absolutePath } from "../../common/platform/paths.ts";

/** The nodes of this process by data directory. The map is global, so that it survives a hot reload of this module. */
const nodes: Map<string, string> = Reflect.get(globalThis, Symbol.for("balsa.nodes")) ?? new Map();
Reflect.set(globalThis, Symbol.for("balsa.nodes"), nodes);

/** Registers a node in this process. Throws a {@link StateError} if a node is already running on the same directory. */
export function claimProcess({ id, dataDir }: Pick<NodeOptions, "id" | "dataDir">): Disposable {
  const path = absolutePath(dataDir);
  if (nodes.has(path)) {
    throw new StateError(
      `Cannot start node ${id}: this process is already running ${nodes.get(path)} on ${dataDir}, perhaps from ` +
        "before a hot reload. Close it first: `await globalThis.app?.close(); globalThis.app = await replicate(…)`",
    );
  }
  nodes.set(path, id);
  return {
    [Symbol.dispose]() {
      nodes.delete(path);
    },
  };
}
