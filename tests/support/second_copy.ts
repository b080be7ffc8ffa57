/**
 * Loads a part of Balsa for a second time, as a bundler or a hot reload may.
 *
 * @module
 */
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { pathToFileURL } from "node:url";

const root = new URL("../../", import.meta.url);

/** The copy registers its thresholds apart. They would replace the original's, which later tests could then not set. */
const thresholds = "raft/common/hooks/thresholds.ts";

/** Copies `folders`, such as "kv/client/", and returns the exports of their `mod.ts`. All other modules stay shared. */
export async function importCopy<Exports>(...folders: readonly string[]): Promise<Exports> {
  using stack = new DisposableStack();
  const directory = stack.adopt(mkdtempSync(`${tmpdir()}/balsa-copy-`), (path) => rmSync(path, { recursive: true }));
  const copy = pathToFileURL(`${directory}/`);
  const copied = [...folders, thresholds];
  for (const path of copied) cpSync(new URL(path, root), new URL(path, copy), { recursive: true });
  for (const path of readdirSync(directory, { recursive: true, encoding: "utf8" })) {
    if (!path.endsWith(".ts")) continue;
    const text = readFileSync(new URL(path, copy), "utf8").replace(/(?<=from ")\.[^"]+/g, (specifier) => {
      const { href } = new URL(specifier, new URL(path, root));
      return copied.some((part) => href.startsWith(root + part)) ? specifier : href;
    });
    writeFileSync(new URL(path, copy), text);
  }
  return Object.assign({}, ...await Promise.all(folders.map((folder) => import(`${copy}${folder}mod.ts`))));
}
