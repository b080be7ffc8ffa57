/**
 * Creates the file of a node key.
 *
 * @module
 */
import { messageOf } from "../../raft/internal.ts";
import { CommandFailed } from "../common/failure.ts";

/** Writes a new key that only its owner may read, unless the file has one. Returns whether it has written one. */
export async function createNodeKey(path: string): Promise<boolean> {
  try {
    const found = await Deno.stat(path).catch(() => null);
    if (found?.isFile === false) throw new Error("it is not a file");
    if (found !== null && found.size > 0) return false;
    // A crash can leave the file empty.
    if (found !== null) await Deno.remove(path);
    using file = await Deno.open(path, { write: true, createNew: true, mode: 0o600 });
    await file.write(new TextEncoder().encode(`${crypto.getRandomValues(new Uint8Array(32)).toHex()}\n`));
    await file.sync();
    return true;
  } catch (error) {
    if (error instanceof Deno.errors.AlreadyExists) return false;
    throw new CommandFailed(
      `Cannot create the node key ${path}: ${messageOf(error)}; name a file in a writable directory`,
    );
  }
}
