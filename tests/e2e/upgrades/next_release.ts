/**
 * A fake next release, built from a copy of the current sources. It adds an operation and a cluster version.
 *
 * @module
 */
import { currentVersion } from "../../../raft/core/version.ts";
import { type Edit, patched } from "../../simulation/mutants/mutant.ts";

const root = new URL("../../../", import.meta.url);

/**
 * The source code of a new operation that sets a key to "hello" and returns its new version. Its operation code
 * needs a longer CBOR header than the codes of the existing operations.
 */
const operation = `
import { key, type OperationDefinition, writesItsKey } from "./operation.ts";

export interface Greet { readonly kind: "greet"; readonly key: string }

export const greet: OperationDefinition<Greet> = {
  kind: "greet",
  code: 1000,
  since: ${currentVersion + 1},
  scope: "keys",
  ...writesItsKey,
  fields: (io, it) => ({ kind: "greet", key: io.text(it.key, key) }),
  apply: ({ store }, it) => store.put(it.key, "hello"),
};
`;

const method = `
  greet(key: string, options: CallOptions = {}): Promise<number> {
    return this.#core.execute({ kind: "greet", key }, options, results.numberOf);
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

const edits: readonly Edit[] = [
  {
    file: "raft/core/version.ts",
    find: `currentVersion = ${currentVersion};`,
    replace: `currentVersion = ${currentVersion + 1};`,
  },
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
export class NextRelease implements AsyncDisposable {
  /** The root of the copy. */
  readonly directory: string;

  private constructor(directory: string) {
    this.directory = directory;
  }

  /** Copies the sources and adds the new operation. */
  static async make(): Promise<NextRelease> {
    const release = new NextRelease(await Deno.makeTempDir({ prefix: "balsa-next-" }));
    for (const folder of ["raft", "kv", "mapreduce", "shell"]) await release.#copy(folder);
    await release.#write("mod.ts", await Deno.readTextFile(new URL("mod.ts", root)));
    for (const edit of edits) await release.#write(edit.file, patched(await release.#read(edit.file), edit));
    await release.#write("kv/operations/greet.ts", operation);
    await release.#write("greet.ts", program);
    return release;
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

  #write(file: string, text: string): Promise<void> {
    return Deno.writeTextFile(`${this.directory}/${file}`, text);
  }

  /** Removes the copy. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Deno.remove(this.directory, { recursive: true });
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
