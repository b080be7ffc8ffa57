/**
 * On macOS, `fsync` leaves data in the drive's write cache, and only `fcntl(F_FULLFSYNC)` makes it durable. Deno and
 * Node make that call in place of `fsync`. Bun does not, so this module makes it through `bun:ffi`.
 *
 * @module
 */
import process from "node:process";

/** F_FULLFSYNC. */
const fullSyncCommand = 51;

type Fcntl = (descriptor: number, command: number) => number;

/** What this module uses of `bun:ffi`. */
interface BunFfi {
  dlopen(library: string, symbols: object): { readonly symbols: { readonly fcntl: Fcntl } };
}

let library: ReturnType<BunFfi["dlopen"]> | undefined;

/**
 * Completes the runtime's fsync of a file or directory, and throws if that fails. It blocks the event loop, so the fsync
 * goes first: that leaves only the drive's cache to flush.
 */
export function flushDriveCache(descriptor: number): void {
  if (process.platform !== "darwin" || process.versions["bun"] === undefined) return;
  // `fcntl` is variadic, but this command takes only the fixed arguments.
  library ??= (process.getBuiltinModule("bun:ffi") as BunFfi).dlopen("/usr/lib/libSystem.B.dylib", {
    fcntl: { args: ["i32", "i32"], returns: "i32" },
  });
  if (library.symbols.fcntl(descriptor, fullSyncCommand) !== -1) return;
  throw new Error("F_FULLFSYNC has failed, so a power failure could lose writes; use a local disk, or Deno or Node");
}
