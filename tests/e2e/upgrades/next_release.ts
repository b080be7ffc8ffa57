/**
 * Fake releases, built from copies of the current sources. The next release adds an operation. The previous release
 * supports only a lower cluster version.
 *
 * @module
 */
import { keepVersionsSince } from "../../../kv/version.ts";
import { currentVersion } from "../../../raft/core/version.ts";
import { type Edit, patched } from "../../simulation/mutants/mutant.ts";

const root = new URL("../../../", import.meta.url);

/**
 * The source code of a new operation that sets a key to "hello" and returns its new version. Its operation code
 * needs a longer CBOR header than the codes of the existing operations.
 */
const operation = `
import { key, type OperationDefinition } from "./operation.ts";

export interface Greet { readonly kind: "greet"; readonly key: string }

export const greet: OperationDefinition<Greet> = {
  kind: "greet",
  code: 1000,
  since: ${currentVersion + 1},
  scope: "keys",
  fields: (io, it) => ({ kind: "greet", key: io.text(it.key, key) }),
  apply: ({ store }, it) => store.put(it.key, "hello"),
};
`;

const method = `
  greet(key: string, options: CallOptions = {}): Promise<number> {
    return this.execute({ kind: "greet", key }, options, results.numberOf);
  }
`;

/**
 * The source code of a program that calls the new operation. The program's arguments are a key and the node addresses.
 */
const program = `
import { Clerk } from "./kv/mod.ts";

const [key = "", ...servers] = Deno.args;
await using clerk = new Clerk(servers);
try {
  console.log(JSON.stringify(await clerk.greet(key)));
} catch (error) {
  console.log(String(error));
}
`;

const versionEdit = (version: number): Edit => ({
  file: "raft/core/version.ts",
  find: `currentVersion = ${currentVersion};`,
  replace: `currentVersion = ${version};`,
});

const nextEdits: readonly Edit[] = [
  versionEdit(currentVersion + 1),
  {
    file: "kv/operations/mod.ts",
    find: "const all = {",
    replace: 'import { greet } from "./greet.ts";\n\nconst all = {\n  greet,',
  },
  {
    file: "kv/client/key_calls.ts",
    find: "export abstract class KeyCalls extends JsonCalls {",
    replace: `import * as results from "./results.ts";\n\nexport abstract class KeyCalls extends JsonCalls {${method}`,
  },
];

/** A patched copy of the sources. */
export class OtherRelease implements AsyncDisposable {
  /** The root of the copy. */
  readonly directory: string;

  /** To create an instance, use {@link previous} or `NextRelease.make`. */
  protected constructor(directory: string) {
    this.directory = directory;
  }

  /**
   * Creates an earlier release, in which the version number of a key restarts when the key is deleted and recreated.
   */
  static async previous(): Promise<OtherRelease> {
    const release = new OtherRelease(await Deno.makeTempDir({ prefix: "balsa-previous-" }));
    await release.copySources([
      versionEdit(keepVersionsSince - 1),
      { file: "kv/operations/mod.ts", find: "\n  keepVersions,\n", replace: "\n" },
    ]);
    return release;
  }

  /** Copies the sources and applies `edits`. */
  protected async copySources(edits: readonly Edit[]): Promise<void> {
    for (const folder of ["raft", "kv", "mapreduce", "shell"]) await this.#copy(folder);
    await this.write("mod.ts", await Deno.readTextFile(new URL("mod.ts", root)));
    for (const edit of edits) await this.write(edit.file, patched(await this.#read(edit.file), edit));
  }

  /** Rewrites a command line so that it runs this release instead of the checkout. */
  commandLine(args: readonly string[]): string[] {
    return args.map((argument) => argument.replace(root.href, `file://${this.directory}/`));
  }

  async #copy(folder: string): Promise<void> {
    await Deno.mkdir(`${this.directory}/${folder}`);
    for await (const { name, isDirectory } of Deno.readDir(new URL(folder, root))) {
      const path = `${folder}/${name}`;
      if (isDirectory) await this.#copy(path);
      else await Deno.copyFile(new URL(path, root), `${this.directory}/${path}`);
    }
  }

  #read(file: string): Promise<string> {
    return Deno.readTextFile(`${this.directory}/${file}`);
  }

  /** Writes a file of the copy. */
  protected write(file: string, text: string): Promise<void> {
    return Deno.writeTextFile(`${this.directory}/${file}`, text);
  }

  /** Removes the copy. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Deno.remove(this.directory, { recursive: true });
  }
}

/** The next release. */
export class NextRelease extends OtherRelease {
  /** Copies the sources and adds the new operation. */
  static async make(): Promise<NextRelease> {
    const release = new NextRelease(await Deno.makeTempDir({ prefix: "balsa-next-" }));
    await release.copySources(nextEdits);
    await release.write("kv/operations/greet.ts", operation);
    await release.write("greet.ts", program);
    return release;
  }

  /** Calls the new operation, and returns its result or its error as a string. */
  async greet(key: string, servers: readonly string[]): Promise<string> {
    const { stdout } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "--no-config", "--no-lock", "--no-check", "-A", `${this.directory}/greet.ts`, key, ...servers],
      stderr: "inherit",
    }).output();
    return new TextDecoder().decode(stdout).trim();
  }
}
