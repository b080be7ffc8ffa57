/**
 * Files of node keys, for clusters that have tokens but no TLS. The simulator uses them on Deno, Node and Bun.
 *
 * @module
 */
import * as fs from "node:fs";
import * as os from "node:os";
import process from "node:process";

const directory = fs.mkdtempSync(`${os.tmpdir()}/balsa-keys-`);
const remove = (): void => fs.rmSync(directory, { recursive: true, force: true });
process.on("exit", remove);
// `deno test` emits only this event.
globalThis.addEventListener?.("unload", remove);
let count = 0;

/** Writes another key, and returns its path. The keys are the same in every run, so that a seed repeats. */
export function newNodeKey(): string {
  const path = `${directory}/${++count}.key`;
  fs.writeFileSync(path, String(count).padStart(32, "k"), { mode: 0o600 });
  return path;
}

/** A key for any test that needs only one. */
export const nodeKey: string = newNodeKey();
