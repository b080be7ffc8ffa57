/**
 * The `completions` command.
 *
 * @module
 */
import { Command } from "./command.ts";

/** The completions that are available after a command. */
interface Candidates {
  /** The command's path without the program's name, such as "member list"; "" for the root command. */
  readonly path: string;
  /** Commands, options, and values of the first argument. */
  readonly words: readonly string[];
  /** The values of options, by flag. */
  readonly values: ReadonlyMap<string, readonly string[]>;
}

function candidatesOf(command: Command, path = ""): Candidates[] {
  const valuesOf = (action: string | undefined): string[] =>
    action === undefined ? [] : command.getCompletion(action)?.complete() ?? [];
  const options = command.getOptions();
  const names = command.getCommands().map((one) => one.getName());
  const words = [...names, ...valuesOf(command.getArguments()[0]?.action), ...options.flatMap(({ flags }) => flags)];
  const values = new Map(
    options.flatMap(({ flags, argument }) => flags.map((flag) => [flag, valuesOf(argument?.action)] as const))
      .filter(([, found]) => found.length > 0),
  );
  const below = command.getCommands().flatMap((one) => candidatesOf(one, `${path} ${one.getName()}`.trim()));
  return [{ path, words, values }, ...below];
}

/**
 * Returns the code of two shell functions for bash and zsh. `_ID_words` takes a command path, and sets `candidates` to
 * the words that can follow it. `_ID_values` takes a command path followed by a flag, and sets `candidates` to the
 * flag's values. Each function fails if it does not know its argument.
 */
function functions(id: string, command: Command): string {
  const all = candidatesOf(command);
  const words = all.map(({ path, words }) => `    "${path}") candidates="${words.join(" ")}" ;;`);
  const values = all.flatMap(({ path, values }) =>
    [...values].map(([flag, found]) => `    "${path} ${flag}") candidates="${found.join(" ")}" ;;`)
  );
  return `_${id}_words() {
  case "$1" in
${words.join("\n")}
    *) return 1 ;;
  esac
}
_${id}_values() {
  case "$1" in
${values.join("\n")}
    *) return 1 ;;
  esac
}`;
}

/**
 * Returns shell code that sets `candidates` to the completions at the cursor. To find the current command, the code
 * reads the words before the cursor, and descends into each subcommand that they name. It skips all other words.
 */
function search(id: string, wordsBefore: string): string {
  return `  local word next candidates="" names="" previous=""
  for word in "${wordsBefore}"; do
    previous="$word"
    next="\${names:+$names }$word"
    if _${id}_words "$next"; then names="$next"; fi
  done
  _${id}_values "$names $previous" || _${id}_words "$names"`;
}

function bashScript(name: string, command: Command): string {
  const id = name.replace(/\W/g, "_");
  return `# bash completion for ${name}
${functions(id, command)}
_${id}() {
${search(id, "${COMP_WORDS[@]:1:COMP_CWORD-1}")}
  COMPREPLY=($(compgen -W "$candidates" -- "\${COMP_WORDS[COMP_CWORD]}"))
}
complete -F _${id} -o bashdefault -o default ${name}`;
}

function zshScript(name: string, command: Command): string {
  const id = name.replace(/\W/g, "_");
  return `#compdef ${name}
${functions(id, command)}
_${id}() {
${search(id, "${(@)words[2,CURRENT-1]}")}
  local -a matches=(\${=candidates})
  [[ $PREFIX == -* ]] || matches=(\${matches:#-*})
  compadd -a matches || _files
}
compdef _${id} ${name}`;
}

function fishScript(name: string, command: Command): string {
  const lines = candidatesOf(command).flatMap(({ path, words, values }) => {
    const condition = path === "" ? "__fish_use_subcommand" : `__fish_seen_subcommand_from ${path.split(" ").at(-1)}`;
    const start = `complete -c ${name} -n '${condition}'`;
    return [
      `${start} -a '${words.join(" ")}'`,
      ...[...values].filter(([flag]) => flag.startsWith("--"))
        .map(([flag, found]) => `${start} -l ${flag.slice(2)} -x -a '${found.join(" ")}'`),
    ];
  });
  return [`# fish completion for ${name}`, ...lines].join("\n");
}

/** `completions bash|fish|zsh`: prints a script that completes the commands, options and paths. */
export class CompletionsCommand extends Command {
  constructor() {
    super();
    this.description(() => {
      const path = this.getMainCommand().getPath();
      return `Generate shell completions.\n\n` +
        `To enable shell completions for this program add the following line to your ~/.bashrc or similar:\n\n` +
        `    source <(${path} completions [shell])`;
    }).noGlobals().action(() => this.showHelp());
    for (
      const [shell, script] of Object.entries({
        bash: bashScript,
        fish: fishScript,
        zsh: zshScript,
      })
    ) {
      const command = new Command().description(`Generate shell completions for ${shell}.`)
        .noGlobals()
        .option("-n, --name <command-name>", "The name of the main command.")
        .action(({ name }) => {
          const main = this.getMainCommand();
          console.log(script(String(name ?? main.getName()), main));
        });
      this.command(shell, command);
    }
    this.reset();
  }
}
