/**
 * {@link Machines} with an operator who does what a message or a guide says. Nodes and commands use real files and
 * sockets, but run in this process, because a recovery would take dozens of processes.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { existsSync } from "node:fs";
import { KvServer, type KvServerOptions } from "../../mod.ts";
import { fromArguments } from "../../shell/process/node_settings.ts";
import { runProgram } from "../../shell/program.ts";
import { RecordedOutput } from "../shell/fakes.ts";
import { type CommandOutcome, Machines } from "./machines.ts";
import { until } from "./until.ts";

type Contacts = Pick<KvServerOptions, "peers" | "join">;

interface Server extends AsyncDisposable {
  status(): {
    readonly waiting: string;
    readonly clusterId: string;
    readonly lastApplied: number;
    readonly notReady?: string;
  };
}

const names = String.raw`[a-z]\d(?:, [a-z]\d)*`;

/** The kinds of step that advice consists of. */
const stepPattern = new RegExp(
  [
    `stop (?<stopped>${names})`,
    `start (?<restarted>${names}) (?:as before|on it|on this directory)`,
    `start (?<emptied>${names}) with (?:an )?empty director\\w+(?:, and with \`--join (?<contact>\\S+)\`)?`,
    "`(?<quoted>(?:balsa|mv) [^`]+)`",
    String.raw`(?:: |^ *)(?<plain>balsa [^;(#\n]+)`,
  ].join("|"),
  "gim",
);

/** Returns the part of `text` that begins with `from`, and ends before `to`. */
export function passage(text: string, from: string, to?: string): string {
  const start = text.indexOf(from);
  const end = to === undefined ? text.length : text.indexOf(to, start);
  assert(start >= 0 && end >= 0, `No passage from "${from}" to "${to}" in: ${text}`);
  return text.slice(start, end);
}

/** Node names are a letter and a digit. */
export class Operator extends Machines {
  readonly servers = new Map<string, Server>();
  /** The value of `BALSA_TOKEN`. */
  token: string | undefined;
  /** The value of `BALSA_NODE_KEY`, for nodes and commands. */
  nodeKey: string | undefined;
  /** The value of `BALSA_SERVERS`. */
  defaultServers: string | undefined;
  /** Starts a server of the kind under test. */
  startServer = (options: KvServerOptions): Promise<Server> => KvServer.start(options);
  readonly #contacts = new Map<string, Contacts>();
  readonly #logs = new Map<string, string[]>();

  /** The space makes a command fail unless it quotes the path. */
  override dataDir(name: string): string {
    return `${this.directory}/data ${name}`;
  }

  address(name: string): string {
    return this.peers[name] ?? "";
  }

  /** Starts a node, by default with the flags of its last start. */
  async boot(name: string, contacts: Contacts = this.#contacts.get(name) ?? {}): Promise<void> {
    const log: string[] = [];
    this.#logs.set(name, log);
    this.#contacts.set(name, contacts);
    const options = {
      id: name,
      listen: this.address(name),
      dataDir: this.dataDir(name),
      nodeKey: this.nodeKey,
      ...contacts,
    };
    this.servers.set(name, await this.startServer({ ...options, onEvent: ({ message }) => log.push(message) }));
  }

  /** Starts a node on its machine's directory, with flags from a message. */
  async bootWith(flags: string): Promise<void> {
    const { id, listen, peers, join } = fromArguments([...flags.split(" "), "--data", "DIR"]);
    this.peers[id] = listen;
    await this.boot(id, { ...peers && { peers }, ...join && { join } });
  }

  override async stop(...names: string[]): Promise<void> {
    await Promise.all(names.map((name) => this.servers.get(name)?.[Symbol.asyncDispose]()));
    for (const name of names) this.servers.delete(name);
  }

  override kill(...names: string[]): Promise<void> {
    return this.stop(...names);
  }

  override log(name: string): string {
    return [this.servers.get(name)?.status().waiting, ...this.#logs.get(name) ?? []].join("\n");
  }

  override async balsa(...args: string[]): Promise<CommandOutcome> {
    const output = new RecordedOutput();
    const variables = new Map([
      ["BALSA_TOKEN", this.token],
      ["BALSA_NODE_KEY", this.nodeKey],
      ["BALSA_TIMEOUT", "30s"],
      [
        "BALSA_SERVERS",
        this.defaultServers,
      ],
    ]);
    const variable = (name: string): string | undefined => variables.get(name);
    const code = await runProgram(args, output, { variable, readFile: Deno.readTextFileSync });
    return { code, out: [...output.results, ...output.raws].join("\n"), err: output.notes.join("\n") };
  }

  /** Waits for a message of a node that contains `part`, and returns it. */
  async message(name: string, part: string): Promise<string> {
    const find = (): string | undefined => this.log(name).split("\n").find((line) => line.includes(part));
    await until(`${name} to say "${part}"`, () => find() !== undefined, {
      timeoutMs: 30_000,
      details: () => this.log(name),
    });
    return find() ?? "";
  }

  /**
   * Takes the steps of `advice` in order, and returns the output of the last command. `DIR` stands for the directories
   * of the nodes that the advice has just stopped, or else for those of `nodes`.
   */
  async follow(advice: string, ...nodes: string[]): Promise<string> {
    const steps = [...advice.matchAll(stepPattern)];
    assert(steps.length > 0, `No steps in: ${advice}`);
    let output = "";
    for (const { groups = {} } of steps) {
      const { stopped, restarted, emptied, contact, quoted, plain } = groups;
      if (stopped !== undefined) {
        nodes = stopped.split(", ");
        await this.stop(...nodes);
      }
      if (restarted !== undefined) await this.boot(restarted);
      for (const name of emptied?.split(", ") ?? []) {
        assert(
          !existsSync(this.dataDir(name)),
          `The operator would have to delete the directory of ${name}: ${advice}`,
        );
        await this.boot(name, contact === undefined ? undefined : { join: [contact] });
      }
      for (const command of this.#withDirectories(quoted ?? plain, nodes)) output = await this.#run(command);
    }
    return output;
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.stop(...this.servers.keys());
    await super[Symbol.asyncDispose]();
  }

  #withDirectories(command: string | undefined, nodes: readonly string[]): string[] {
    if (command === undefined) return [];
    if (!command.includes("DIR")) return [command];
    const left = nodes.map((name) => this.dataDir(name)).filter((directory) => existsSync(directory));
    return left.map((directory) => command.replaceAll("DIR", `'${directory}'`));
  }

  async #run(command: string): Promise<string> {
    if (!command.startsWith("balsa ")) return await this.#shell(command);
    const [line = "", target] = command.split(" > ");
    const words = (await this.#shell(`printf '%s\\n' ${line}`)).trimEnd().split("\n");
    const output = await this.balsaOk(...words.slice(1));
    if (target !== undefined) await this.#shell(`printf '%s\\n' "$1" > ${target}`, output);
    return output;
  }

  async #shell(script: string, argument = ""): Promise<string> {
    const command = new Deno.Command("sh", { args: ["-c", script, "sh", argument], cwd: this.directory });
    const { code, stdout, stderr } = await command.output();
    assertEquals(code, 0, `${script}: ${new TextDecoder().decode(stderr)}`);
    return new TextDecoder().decode(stdout);
  }
}
