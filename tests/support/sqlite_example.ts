/**
 * Runs `examples/sqlite.ts` as real processes, for its test and its benchmark.
 *
 * @module
 */
import { build, stop } from "npm:esbuild@0.28.2";
import { rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { forNode, rootPath } from "../../tools/targets.ts";
import { consecutivePorts } from "./free_ports.ts";
import { runScript } from "./script.ts";
import { Subprocess } from "./subprocess.ts";
import { until } from "./until.ts";

export interface SqlReply {
  /** The HTTP status, or 0 if the connection failed. */
  readonly status: number;
  readonly rows?: Record<string, unknown>[];
  readonly error?: string;
}

const maxNodes = 4;

/** Sends statements to a server with the example's protocol. */
export async function postSql(url: string, statements: unknown): Promise<SqlReply> {
  try {
    const response = await fetch(url, { method: "POST", body: JSON.stringify(statements) });
    return { status: response.status, ...await response.json() };
  } catch (error) {
    return { status: 0, error: String(error) };
  }
}

/** Up to four nodes, numbered from 1. They run a copy of the example in which only the ports differ. */
export class SqliteExample implements AsyncDisposable {
  readonly nodes = new Map<number, Subprocess>();
  readonly #directory = Deno.makeTempDirSync({ prefix: "balsa-sqlite-" });
  readonly #basePort = consecutivePorts(2 * maxNodes)[0]! - 1;
  readonly #commands = { deno: [Deno.execPath(), "run", "-qA", "sqlite.ts"], node: ["node", "sqlite.mjs"] };

  static async prepare(): Promise<SqliteExample> {
    const example = new SqliteExample();
    await example.#writePrograms();
    // Behind npx, the node would not get our signals.
    const args = ["--yes", "--prefer-offline", "node@26", "--print", "process.execPath"];
    const { stdout } = await new Deno.Command("npx", { args, cwd: tmpdir(), stderr: "inherit" }).output();
    example.#commands.node[0] = new TextDecoder().decode(stdout).trim();
    return example;
  }

  address(node: number): string {
    return `127.0.0.1:${this.#basePort + node}`;
  }

  url(node: number): string {
    return `http://127.0.0.1:${this.#basePort + maxNodes + node}`;
  }

  /** Returns a node's data directory. With `.db` appended, that is its database. */
  dataDir(node: number): string {
    return join(this.#directory, `data/sqlite/n${node}`);
  }

  start(node: number, runtime: "deno" | "node"): void {
    this.nodes.set(node, new Subprocess([...this.#commands[runtime], `n${node}`], { cwd: this.#directory }));
  }

  /** Returns the path of a file in the nodes' working directory. */
  path(name: string): string {
    return join(this.#directory, name);
  }

  /** Runs the block of commands in the guide that contains `text`. Returns what it printed. */
  async runGuide(text: string): Promise<string> {
    const guide = await Deno.readTextFile(join(rootPath, "docs/state_machine.md"));
    const block = guide.match(/(?<=```sh elsewhere\n)[^`]+/g)?.find((commands) => commands.includes(text));
    if (block === undefined) throw new Error(`The guide has no commands with ${text}`);
    return await runScript(this.#withOwnPorts(block), this.#directory);
  }

  /** The highest `VmHWM` of the running nodes, in MiB. Linux only. */
  get peakMebibytes(): number {
    const peaks = this.nodes.values().map(({ process }) => {
      const status = Deno.readTextFileSync(`/proc/${process.pid}/status`);
      return Math.round(Number(/VmHWM:\s+(\d+)/.exec(status)?.[1]) / 1024);
    });
    return Math.max(...peaks);
  }

  async kill(node: number): Promise<void> {
    await this.nodes.get(node)?.stop("SIGKILL");
    this.nodes.delete(node);
  }

  loseDisk(node: number): void {
    for (const suffix of ["", ".db", ".db-wal"]) rmSync(this.dataDir(node) + suffix, { recursive: true, force: true });
  }

  /** Repeats a request until its outcome is known, as a client of the example would. */
  async call(node: number | (() => number), path: string, ...statements: unknown[]): Promise<SqlReply> {
    let reply: SqlReply = { status: 0 };
    const details = () => [reply.error, ...this.nodes.values().map(({ printed }) => printed)].join("\n");
    await until(`an answer to ${path}`, async () => {
      reply = await postSql(this.url(typeof node === "number" ? node : node()) + path, statements);
      return reply.status === 200 || reply.status === 400;
    }, { details, timeoutMs: 120_000 });
    return reply;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes.keys()) await this.kill(node);
    rmSync(this.#directory, { recursive: true });
  }

  #withOwnPorts(text: string): string {
    return text
      .replace(/\b700(\d)\b/g, (_, node) => `${this.#basePort + Number(node)}`)
      .replace(/\b800(\d)\b/g, (_, node) => `${this.#basePort + maxNodes + Number(node)}`);
  }

  async #writePrograms(): Promise<void> {
    const path = this.#directory;
    const source = this.#withOwnPorts(await Deno.readTextFile(join(rootPath, "examples/sqlite.ts")));
    const imports = { "@balsa/balsa": join(rootPath, "mod.ts") };
    await Deno.writeTextFile(join(path, "sqlite.ts"), source);
    await Deno.writeTextFile(join(path, "deno.json"), JSON.stringify({ imports, lock: false }));
    await build({
      ...forNode,
      entryPoints: [join(path, "sqlite.ts")],
      outfile: join(path, "sqlite.mjs"),
      alias: imports,
    });
    await stop();
  }
}
