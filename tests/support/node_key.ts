/**
 * Files of node keys, for clusters that have tokens but no TLS.
 *
 * @module
 */

/** Writes a new key, and returns its path. The file is removed when the process ends. */
export function newNodeKey(): string {
  const path = Deno.makeTempFileSync({ suffix: ".key" });
  Deno.writeTextFileSync(path, crypto.randomUUID());
  addEventListener("unload", () => Deno.removeSync(path));
  return path;
}

/** A key for any test that needs only one. */
export const nodeKey: string = newNodeKey();
