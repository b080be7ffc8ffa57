import type { OptionDefinition } from "./definition.ts";
import type { CommandNode } from "./node.ts";

type Row = [name: string, definition: string, description: string];

/** Wraps a line at spaces. */
function wrap(line: string, width: number): string[] {
  return line.length <= width ? [line] : line.match(new RegExp(`\\S.{0,${width - 1}}(?= |$)|\\S+`, "g")) ?? [];
}

/** Formats rows as columns. The description is wrapped to fit `width`. */
function table(rows: Row[], width: number): string {
  const [names, definitions] = [0, 1].map((column) => Math.max(...rows.map((row) => row[column]?.length ?? 0)));
  return rows.map(([name, definition, description]) => {
    const start = `  ${name.padEnd(names ?? 0)}  ${definition.padEnd(definitions ?? 0)}  - `;
    return start + wrap(description, Math.max(20, width - start.length)).join(`\n${" ".repeat(start.length)}`);
  }).join("\n");
}

/** Formats `<key:string>` as `<key>`. */
function withoutTypes(definition: string): string {
  return definition.replace(/:[^\]>\s]*(?=[\]>])/g, "");
}

function hints(option: OptionDefinition): string {
  const found: string[] = [];
  if (option.required) found.push("required");
  if (option.default !== undefined) found.push(`Default: ${JSON.stringify(option.default)}`);
  return found.length === 0 ? "" : `(${found.join(", ")})`;
}

/** Returns a command's help page. */
export function helpText(command: CommandNode): string {
  const help = command.nearest((one) => one.help) ?? {};
  if (typeof help === "function") return help();
  const version = command.getVersion();
  const { colors = true, width = 150, hints: showsHints = true } = help;
  const bold = (text: string): string => colors && !Deno.noColor ? `\x1b[1m${text}\x1b[22m` : text;
  const section = (title: string, body: string): string => body === "" ? "" : `\n${bold(`${title}:`)}\n\n${body}\n`;
  const description = command.getDescription().trim().split("\n").flatMap((line) =>
    wrap(line, Math.max(20, width - 2))
  );
  const options = command.getOptions().map((option): Row => [
    option.flags.join(", "),
    withoutTypes(option.typeDefinition),
    `${option.description} ${showsHints ? hints(option) : ""}`.trimEnd(),
  ]);
  const commands = command.commands.map((one): Row => [
    one.name,
    withoutTypes(one.getArgumentsDefinition()),
    one.getShortDescription(),
  ]);
  const nameWidth = Math.max(...command.examples.map(({ name }) => name.length));
  const examples = command.examples.map(({ name, description }) => `  ${name.padEnd(nameWidth)}  ${description}`);
  return `\n${bold("Usage:")}   ${`${command.getPath()} ${withoutTypes(command.getUsage())}`.trimEnd()}\n` +
    (version === undefined ? "" : `${bold("Version:")} ${version}\n`) +
    section("Description", description.map((line) => `  ${line}`.trimEnd()).join("\n")) +
    section("Options", table(options, width)) +
    section("Commands", table(commands, width)) +
    section("Examples", examples.join("\n"));
}
