/**
 * A store in a temporary directory, for the tests of `--data`.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { createHash } from "node:crypto";
import { KvServer } from "../../../mod.ts";
import { runProgram } from "../../../shell/program.ts";
import { RecordedOutput } from "../fakes.ts";

/** Runs `balsa` in this process, with only these environment variables. */
export async function run(
  words: readonly string[],
  variables: Readonly<Record<string, string>> = {},
): Promise<{ code: number; results: string; notes: string }> {
  const output = new RecordedOutput();
  const code = await runProgram(words, output, {
    variable: (name) => variables[name],
    readFile: Deno.readTextFileSync,
  });
  return { code, results: output.results.join("\n"), notes: output.notes.join("\n") };
}

/** The place of a store. Its directory does not exist until a node creates it. */
export class StoppedStore implements Disposable {
  /** For the store's directory and other files. */
  readonly root: string = Deno.makeTempDirSync();
  readonly dataDir: string = `${this.root}/store`;

  /** Runs the store's own program, which sets `color` to `blue`. */
  async create(options: Partial<Parameters<typeof KvServer.start>[0]> = {}): Promise<void> {
    await using server = await KvServer.start({ dataDir: this.dataDir, listen: "none", onEvent() {}, ...options });
    await using clerk = server.clerk();
    await clerk.put("color", "blue");
  }

  /** Runs a command with `--data`, which must succeed. Returns its standard output. */
  async output(...words: string[]): Promise<string> {
    const { code, results, notes } = await run([...words, "--data", this.dataDir]);
    assertEquals(code, 0, notes);
    return results;
  }

  /** Checks that a command with `--data` fails with this message, and changes no file. */
  async assertRefused(message: RegExp, words: readonly string[] = ["put", "color", "red"]): Promise<void> {
    const before = filesIn(this.root);
    const { code, results, notes } = await run([...words, "--data", this.dataDir]);
    assertMatch(notes, message);
    assertEquals({ code, results }, { code: 1, results: "" });
    assertEquals(filesIn(this.root), before);
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.root, { recursive: true });
  }
}

/** Leaves out the content of the lock file, in which even a reader records its process id. */
function filesIn(directory: string): Record<string, unknown> {
  return Object.fromEntries([...Deno.readDirSync(directory)].map(({ name, isDirectory }) => {
    const path = `${directory}/${name}`;
    if (isDirectory) return [name, filesIn(path)];
    return [name, name === "lock" ? "" : createHash("sha256").update(Deno.readFileSync(path)).digest("hex")];
  }));
}
