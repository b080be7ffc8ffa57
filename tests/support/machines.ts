/**
 * Machines on which an operator runs the public commands: each node is a process with a data directory of its own.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { Clerk } from "../../mod.ts";
import { freePorts } from "./free_ports.ts";
import { until } from "./until.ts";

const root = new URL("../../", import.meta.url);
const main = new URL("shell/main.ts", root).pathname;

/** How commands are run where JSR cannot be reached; see `without_jsr/`. */
const config = new TextDecoder().decode(
  (await new Deno.Command(Deno.execPath(), { args: ["run", "-qA", "without_jsr/config.ts", "shell"], cwd: root })
    .output())
    .stdout,
).trim();
/** The command line of `balsa`, to be run in the repository's directory. */
export const balsa: readonly string[] = ["run", "--quiet", "--no-lock", ...(config === "" ? [] : [config]), "-A", main];

/** What a command has printed. */
export interface CommandOutcome {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** How a node is started, where it differs from the usual. */
export interface StartOptions {
  /** The command and its own flags; `node` by default. */
  readonly command?: readonly string[];
  /** What follows `--peers` or `--join`; by default `--peers` with all names that the machines were made with. */
  readonly flags?: readonly string[];
  /** Where it listens; its own address by default. */
  readonly listen?: string;
  /** Its data directory, `NAME` by default, below that of all machines. */
  readonly data?: string;
  /** More variables of its environment. */
  readonly env?: Readonly<Record<string, string>>;
}

interface Running {
  readonly process: Deno.ChildProcess;
  readonly log: { text: string };
  readonly ended: Promise<void>;
}

/** Some machines. Dispose of them to end what runs and to delete all files. */
export class Machines implements AsyncDisposable {
  /** Holds the data directories. */
  readonly directory: string;
  /** Addresses by name. */
  readonly addresses: Record<string, string>;
  readonly #running = new Map<string, Running>();

  private constructor(directory: string, addresses: Record<string, string>) {
    this.directory = directory;
    this.addresses = addresses;
  }

  /** Machines for nodes of these names; nothing runs yet. */
  static async make(...names: string[]): Promise<Machines> {
    const ports = freePorts(names.length);
    const addresses = Object.fromEntries(names.map((name, at) => [name, `127.0.0.1:${ports[at]}`]));
    return new Machines(await Deno.makeTempDir({ prefix: "balsa-operator-" }), addresses);
  }

  /** `--peers` with these names, at their addresses unless another one is given for a name. */
  peers(names: readonly string[], wrong: Readonly<Record<string, string>> = {}): string[] {
    return ["--peers", names.map((name) => `${name}=${wrong[name] ?? this.addresses[name]}`).join(",")];
  }

  /** Where a node keeps its data. */
  data(name: string): string {
    return `${this.directory}/${name}`;
  }

  /** Starts a node; `as` tells processes of one name apart. */
  start(name: string, options: StartOptions = {}, as = name): void {
    const {
      command = ["node"],
      flags = this.peers(Object.keys(this.addresses)),
      listen = this.addresses[name] ?? "",
      data = name,
      env = {},
    } = options;
    const process = new Deno.Command(Deno.execPath(), {
      args: [...balsa, ...command, "--id", name, "--listen", listen, "--data", this.data(data), ...flags],
      env,
      stdin: "null",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    const log = { text: "" };
    const keep = (stream: ReadableStream<Uint8Array>): Promise<void> =>
      stream.pipeThrough(new TextDecoderStream())
        .pipeTo(new WritableStream({ write: (text) => void (log.text += text) }));
    const ended = Promise.all([keep(process.stdout), keep(process.stderr)]).then(() => {});
    this.#running.set(as, { process, log, ended });
  }

  /** What a node has said so far. */
  log(as: string): string {
    return this.#running.get(as)?.log.text ?? "";
  }

  /** Waits until a node says something. */
  async says(as: string, pattern: RegExp): Promise<void> {
    await until(`${as} to say ${pattern}`, () => pattern.test(this.log(as)), { timeoutMs: 30_000 })
      .catch((error) => {
        throw new Error(`${error.message}; it said: ${this.log(as)}`);
      });
  }

  /** Waits for a node to end by itself; returns what it said and its exit code. */
  async refused(as: string): Promise<{ readonly code: number; readonly log: string }> {
    const running = this.#running.get(as);
    if (running === undefined) throw new Error(`${as} was not started`);
    const { code } = await running.process.status;
    await running.ended;
    this.#running.delete(as);
    return { code, log: running.log.text };
  }

  /** Ends nodes. */
  async end(signal: "SIGTERM" | "SIGKILL", ...names: string[]): Promise<void> {
    await Promise.all(names.map(async (as) => {
      const running = this.#running.get(as);
      if (running === undefined) return;
      this.#running.delete(as);
      try {
        running.process.kill(signal);
      } catch (error) {
        if (!(error instanceof TypeError)) throw error; // It has ended already.
      }
      await running.process.status;
      await running.ended;
    }));
  }

  /** A machine burns: its process ends, and its disk is gone. */
  async lose(...names: string[]): Promise<void> {
    await this.end("SIGKILL", ...names);
    for (const name of names) await Deno.remove(this.data(name), { recursive: true });
  }

  /** Copies a data directory, as `cp -r` does. */
  async copy(from: string, to: string): Promise<void> {
    await Deno.mkdir(this.data(to));
    for await (const { name } of Deno.readDir(this.data(from))) {
      await Deno.copyFile(`${this.data(from)}/${name}`, `${this.data(to)}/${name}`);
    }
  }

  /** Runs `balsa`. */
  async balsa(...args: string[]): Promise<CommandOutcome> {
    const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: [...balsa, ...args],
      stdin: "null",
    })
      .output();
    const decoder = new TextDecoder();
    return { code, out: decoder.decode(stdout).trimEnd(), err: decoder.decode(stderr).trimEnd() };
  }

  /** Runs `balsa`, which must exit with 0; returns what it printed. */
  async done(...args: string[]): Promise<string> {
    const { code, out, err } = await this.balsa(...args);
    assertEquals(code, 0, `balsa ${args.join(" ")}: ${err}`);
    return out;
  }

  /** `--servers` with these nodes. */
  servers(...names: string[]): string[] {
    return ["--servers", names.map((name) => this.addresses[name]).join(",")];
  }

  /** A Clerk of these nodes. */
  clerk(...names: string[]): Clerk {
    return new Clerk(names.map((name) => this.addresses[name] ?? ""), { timeoutMs: 30_000 });
  }

  /** Writes a value through these nodes, once they serve. */
  async put(key: string, value: string, ...names: string[]): Promise<void> {
    await using clerk = this.clerk(...names);
    await clerk.put(key, value);
  }

  /** Reads a value through these nodes, once they serve. */
  async get(key: string, ...names: string[]): Promise<string> {
    await using clerk = this.clerk(...names);
    return String(await clerk.get(key));
  }

  /** Waits until the cluster has exactly these voters, by name. */
  async voters(...names: string[]): Promise<void> {
    let found: string[] = [];
    const isReached = async (): Promise<boolean> => {
      const { code, out } = await this.balsa(
        "member",
        "list",
        "--json",
        "--timeout",
        "2000",
        ...this.servers(...names),
      );
      if (code !== 0) return false;
      const { members } = JSON.parse(out) as { members: { name: string; role: string; isHeard: boolean }[] };
      found = members.filter(({ role, isHeard }) => role === "voter" && isHeard).map(({ name }) => name).sort();
      return members.length === names.length && found.join() === names.toSorted().join();
    };
    await until(`the voters ${names.join(", ")}`, isReached, { timeoutMs: 30_000 }).catch((error) => {
      throw new Error(`${error.message}; they are ${found.join(", ")}`);
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end("SIGKILL", ...this.#running.keys());
    await Deno.remove(this.directory, { recursive: true });
  }
}
