/**
 * Built-in modules that load on first use. Many programs never need them, and a static import would slow every start.
 * `import()` does not serve here: most callers are synchronous, and Jest rejects it.
 *
 * On Deno, the first `getBuiltinModule` of any module replaces the global `MessageChannel` and `MessagePort` with those
 * of Node, so an ordinary start or call must not get here. Restoring the globals would break packages that load later.
 *
 * @module
 */
import process from "node:process";

/** Returns `node:child_process`. */
export function nodeChildProcess(): typeof import("node:child_process") {
  return process.getBuiltinModule("node:child_process");
}

/** Returns `node:crypto`. */
export function nodeCrypto(): typeof import("node:crypto") {
  return process.getBuiltinModule("node:crypto");
}

/** Returns `node:http`. */
export function nodeHttp(): typeof import("node:http") {
  return process.getBuiltinModule("node:http");
}

/** Returns `node:tls`. */
export function nodeTls(): typeof import("node:tls") {
  return process.getBuiltinModule("node:tls");
}

/** Returns `node:worker_threads`. */
export function nodeWorkerThreads(): typeof import("node:worker_threads") {
  return process.getBuiltinModule("node:worker_threads");
}
