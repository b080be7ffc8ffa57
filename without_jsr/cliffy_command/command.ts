import {
  type ArgumentDefinition,
  type OptionDefinition,
  type OptionSettings,
  parseArgument,
  parseOption,
} from "./definition.ts";
import { helpText } from "./help_text.ts";
import { CommandNode, type Complete, type Handler, type HelpOptions } from "./node.ts";
import { runCommand } from "./run.ts";

/**
 * A command, configured by chained method calls. After `command(…)` has added a subcommand, the following calls
 * configure that subcommand. `reset()` selects this command again.
 *
 * Cliffy's own `Command` infers the types of options and arguments from string literals. Balsa's shell builds its
 * commands from tables at run time, so no types could be inferred. This stand-in for Cliffy therefore passes values of
 * type `unknown` to a command's action.
 */
export class Command {
  readonly #node = new CommandNode<Command>(this);
  #selected = this.#node;

  name(name: string): this {
    this.#selected.name = name;
    return this;
  }

  version(version: string): this {
    this.#selected.version = version;
    return this;
  }

  description(description: string | (() => string)): this {
    this.#selected.description = description;
    return this;
  }

  example(name: string, description: string): this {
    this.#selected.examples.push({ name, description });
    return this;
  }

  /** Sets the format of help, or a function that returns the page, for this command and its subcommands. */
  help(help: HelpOptions | (() => string)): this {
    this.#selected.help = help;
    return this;
  }

  /** Throws validation errors instead of printing them and exiting. */
  throwErrors(): this {
    this.#selected.throws = true;
    return this;
  }

  /** Never exits the process, not even after `--help`. */
  noExit(): this {
    this.#selected.exits = false;
    return this.throwErrors();
  }

  /** Prevents the command from inheriting any option except `--help`. */
  noGlobals(): this {
    this.#selected.takesGlobals = false;
    return this;
  }

  arguments(definitions: string): this {
    this.#selected.arguments = definitions.trim().split(/ +/).map(parseArgument);
    return this;
  }

  /**
   * Registers a function that returns completion values. The arguments and options of this command and its subcommands
   * can refer to the function by `name`, as in `<level:string:NAME>`.
   */
  globalComplete(name: string, complete: Complete): this {
    this.#selected.completions.set(name, complete);
    return this;
  }

  option(flags: string, description: string, settings: OptionSettings = {}): this {
    const option = parseOption(flags, description, settings);
    if (this.#selected.options.some((one) => one.name === option.name)) {
      const path = this.#selected.getPath();
      throw new Error(`An option with name '--${option.name}' is already registered on command '${path}'.`);
    }
    this.#selected.options.push(option);
    return this;
  }

  /** Adds an option that subcommands inherit. */
  globalOption(flags: string, description: string, settings: OptionSettings = {}): this {
    return this.option(flags, description, { ...settings, global: true });
  }

  /** Adds a subcommand. The chained calls that follow configure that subcommand. */
  command(name: string, command: Command): this {
    if (this.#node.getCommand(name)) throw new Error(`Duplicate command name "${name}".`);
    const node = command.reset().#node;
    node.name = name;
    node.parent = this.#node;
    this.#node.commands.push(node);
    this.#selected = node;
    return this;
  }

  reset(): this {
    this.#selected = this.#node;
    return this;
  }

  action(handler: Handler): this {
    this.#selected.handler = handler;
    return this;
  }

  /** Parses a command line and runs the command that it names. */
  parse(commandLine: string[]): Promise<unknown> {
    return runCommand(this.reset().#node, commandLine);
  }

  showHelp(): void {
    console.log(helpText(this.#node));
  }

  getName(): string {
    return this.#node.name;
  }

  getPath(): string {
    return this.#node.getPath();
  }

  getVersion(): string | undefined {
    return this.#node.getVersion();
  }

  getDescription(): string {
    return this.#node.getDescription();
  }

  getShortDescription(): string {
    return this.#node.getShortDescription();
  }

  getExamples(): { name: string; description: string }[] {
    return this.#node.examples;
  }

  getArgsDefinition(): string | undefined {
    return this.#node.getArgumentsDefinition() || undefined;
  }

  getArguments(): ArgumentDefinition[] {
    return this.#node.arguments;
  }

  getCompletion(name: string): { complete: Complete } | undefined {
    const complete = this.#node.nearest((one) => one.completions.get(name));
    return complete && { complete };
  }

  // The stand-in has no hidden options or commands, so the getters ignore `hidden`.

  getOptions(_hidden?: boolean): OptionDefinition[] {
    return this.#node.getOptions();
  }

  getCommands(_hidden?: boolean): Command[] {
    return this.#node.commands.map((one) => one.owner);
  }

  getCommand(name: string, _hidden?: boolean): Command | undefined {
    return this.#node.getCommand(name)?.owner;
  }

  getMainCommand(): Command {
    return this.#node.root().owner;
  }

  getGlobalParent(): Command | undefined {
    return this.#node.parent?.owner;
  }
}
