/**
 * Scratch copies of the sources, to which mutants are applied. The checkout itself is never modified.
 *
 * @module
 */
import { dirname } from "node:path";
import { lastRelease } from "../../releases/releases.ts";
import { type Edit, editsOf, type Mutant, patched } from "./mutant.ts";

/** The repository root. */
const root = new URL("../../../", import.meta.url);

/** The folders that a simulation needs. */
const folders = ["raft", "kv", "tests/linearizability", "tests/simulation", "tests/support"];

/** What it needs besides, to run the last release and to migrate old data. No mutant patches these. */
const releaseFiles = [
  "mod.ts",
  "tests/releases/releases.ts",
  "tests/releases/releases.json",
  "tests/releases/old_disks/restore.ts",
  "tests/releases/old_disks/disks.json",
  `tests/releases/${lastRelease}/bundle.js.gz`,
];

/** Returns the files that a simulation needs, relative to the repository root. */
async function sourceFiles(): Promise<string[]> {
  const files: string[] = [];
  const visit = async (folder: string): Promise<void> => {
    for await (const { name, isDirectory } of Deno.readDir(new URL(`${folder}/`, root))) {
      const path = `${folder}/${name}`;
      if (isDirectory) {
        if (path !== "tests/simulation/mutants") await visit(path);
      } else if (name.endsWith(".ts") && !/^tests\/.*_test\.ts$/.test(path)) files.push(path);
    }
  };
  for (const folder of folders) await visit(folder);
  return files;
}

/** Reads a file from the checkout. */
export function readSource(file: string): Promise<string> {
  return Deno.readTextFile(new URL(file, root));
}

/** Returns the contents of the files that the mutants change, keyed by path. */
export async function sourcesOf(mutants: readonly Mutant[]): Promise<Map<string, string>> {
  const files = new Set(mutants.flatMap((mutant) => editsOf(mutant).map(({ file }) => file)));
  return new Map(await Promise.all([...files].map(async (file) => [file, await readSource(file)] as const)));
}

/** A copy of the sources in a temporary directory, which is removed on disposal. */
export class ScratchCopy implements AsyncDisposable {
  readonly directory: string;
  readonly #sources: ReadonlyMap<string, string>;

  private constructor(directory: string, sources: ReadonlyMap<string, string>) {
    this.directory = directory;
    this.#sources = sources;
  }

  /** Copies the sources. */
  static async open(): Promise<ScratchCopy> {
    const directory = await Deno.makeTempDir({ prefix: "balsa-mutants-" });
    const sources = new Map<string, string>();
    for (const file of await sourceFiles()) {
      const text = await readSource(file);
      sources.set(file, text);
      const path = `${directory}/${file}`;
      await Deno.mkdir(dirname(path), { recursive: true });
      await Deno.writeTextFile(path, text);
    }
    for (const file of releaseFiles) {
      await Deno.mkdir(dirname(`${directory}/${file}`), { recursive: true });
      await Deno.copyFile(new URL(file, root), `${directory}/${file}`);
    }
    return new ScratchCopy(directory, sources);
  }

  /** Applies the edits to the unmodified sources. If any edit does not apply, throws without writing a file. */
  async apply(edits: readonly Edit[]): Promise<void> {
    const texts = new Map<string, string>();
    for (const edit of edits) {
      const text = texts.get(edit.file) ?? this.#sources.get(edit.file);
      if (text === undefined) {
        throw new Error(`Cannot patch ${edit.file}: there is no such file in ${folders.join(", ")}`);
      }
      texts.set(edit.file, patched(text, edit));
    }
    for (const [file, text] of texts) await Deno.writeTextFile(`${this.directory}/${file}`, text);
  }

  /** Reverts the edits. */
  async restore(edits: readonly Edit[]): Promise<void> {
    for (const { file } of edits) {
      const text = this.#sources.get(file);
      if (text !== undefined) await Deno.writeTextFile(`${this.directory}/${file}`, text);
    }
  }

  /** Removes the copy. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Deno.remove(this.directory, { recursive: true });
  }
}
