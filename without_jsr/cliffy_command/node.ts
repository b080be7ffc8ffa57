import { type ArgumentDefinition, type OptionDefinition, parseOption } from "./definition.ts";

/** A command's action. */
export type Handler = (options: Record<string, unknown>, ...args: unknown[]) => unknown;

/** Returns completion values. */
export type Complete = () => string[];

/** How help is formatted. */
export interface HelpOptions {
  /** Defaults to true, even if the output is a pipe. */
  colors?: boolean;
  /** The width at which descriptions are wrapped; 150 by default. */
  width?: number;
  /** Whether options show "required" and their defaults; true by default. */
  hints?: boolean;
}

/** A node of the command tree: a command's definition, and what it inherits. `Owner` is the public `Command` object. */
export class CommandNode<Owner = unknown> {
  readonly owner: Owner;
  parent: CommandNode<Owner> | undefined;
  name = "COMMAND";
  version: string | undefined;
  description: string | (() => string) = "";
  help: HelpOptions | (() => string) | undefined;
  throws: true | undefined;
  exits: false | undefined;
  takesGlobals = true;
  handler: Handler | undefined;
  arguments: ArgumentDefinition[] = [];
  readonly examples: { name: string; description: string }[] = [];
  readonly options: OptionDefinition[] = [];
  readonly completions = new Map<string, Complete>();
  readonly commands: CommandNode<Owner>[] = [];

  constructor(owner: Owner) {
    this.owner = owner;
  }

  /** Calls `get` on this command and then on each ancestor, and returns the first result that is not undefined. */
  nearest<Value>(get: (command: CommandNode<Owner>) => Value | undefined): Value | undefined {
    return get(this) ?? this.parent?.nearest(get);
  }

  root(): CommandNode<Owner> {
    return this.parent?.root() ?? this;
  }

  /** Returns the names of the command's ancestors, followed by the command's own name. */
  getPath(): string {
    return this.parent ? `${this.parent.getPath()} ${this.name}` : this.name;
  }

  getVersion(): string | undefined {
    return this.nearest((one) => one.version);
  }

  getDescription(): string {
    return typeof this.description === "function" ? this.description() : this.description;
  }

  /** Returns the first line of the description. */
  getShortDescription(): string {
    return this.getDescription().trim().split("\n", 1)[0]?.trim() ?? "";
  }

  getArgumentsDefinition(): string {
    return this.arguments.map((one) => one.raw).join(" ");
  }

  /** Returns the part of the usage line that follows the command's path: the arguments and the required options. */
  getUsage(): string {
    const required = this.getOptions().filter((option) => option.required);
    const flags = required.map((one) => `${one.flags.find((flag) => flag.startsWith("--"))} ${one.typeDefinition}`);
    return [this.getArgumentsDefinition(), ...flags].join(" ").trim();
  }

  getCommand(name: string): CommandNode<Owner> | undefined {
    return this.commands.find((one) => one.name === name);
  }

  /** Returns the inherited options, followed by the command's own options. */
  getOptions(): OptionDefinition[] {
    const own = [...this.#standardOptions(), ...this.options];
    const inherited = this.#inheritedOptions().filter((one) => !own.some(({ name }) => name === one.name));
    return [...inherited, ...own];
  }

  #inheritedOptions(onlyHelp = !this.takesGlobals): OptionDefinition[] {
    const parent = this.parent;
    if (!parent) return [];
    const offered = [...parent.#standardOptions(), ...parent.options];
    const further = parent.#inheritedOptions(onlyHelp || !parent.takesGlobals);
    return [...further, ...offered.filter((one) => one.global && (!onlyHelp || one.name === "help"))];
  }

  /** Returns the built-in options of the root command: `--help`, and `--version` if a version is set. */
  #standardOptions(): OptionDefinition[] {
    if (this.parent) return [];
    const help = parseOption("-h, --help", "Show this help.", { standalone: true, global: true });
    const text = "Show the version number for this program.";
    return this.version === undefined ? [help] : [help, parseOption("-V, --version", text, { standalone: true })];
  }
}
