/**
 * Makes `balsa` print its command tree instead of running a command. Use it as `deno run --preload command_tree.ts
 * shell/main.ts`. One run prints all commands, whereas `--help` would have to be run once for each command.
 *
 * @module
 */
import { Command } from "@cliffy/command";

type Tree = Pick<Command, "getPath" | "getArguments" | "getOptions"> & { getCommands(): Tree[] };

/** Returns lines in the format of `names.ts`. */
function linesOf(command: Tree): string[] {
  const words = command.getArguments().map(({ name, optional }) => optional ? `${name}?` : name);
  // Cliffy adds --help and --version automatically.
  const options = command.getOptions().filter(({ name }) => name !== "help" && name !== "version");
  const flags = options.flatMap(({ flags }) => flags);
  return [
    `${command.getPath()}(${words.join(", ")})`,
    ...flags.map((flag) => `${command.getPath()} ${flag}`),
    ...command.getCommands().flatMap(linesOf),
  ];
}

Object.defineProperty(Command.prototype, "parse", {
  value(this: Tree): Promise<void> {
    console.log(linesOf(this).join("\n"));
    return Promise.resolve();
  },
});
