/**
 * The help of `balsa` and of `balsa shards`, which have too many commands for one list. Cliffy groups only options.
 *
 * @module
 */
import type { Command as Parser } from "jsr:@cliffy/command@1.2.1";
import { columnsOf, type HelpRow, inGroups } from "../common/help_groups.ts";
import type { Output } from "../common/output.ts";
import { palette, wrap } from "../common/render.ts";

/** Sets the help of `root` and of all its commands, which must have been added already. */
export function setHelp(root: Parser, output: Output): void {
  const format = { colors: output.colors, width: output.columns, hints: false };
  for (const parser of [root, root.getCommand("shards")]) {
    if (parser === undefined) continue;
    // Subcommands would inherit the grouped page.
    for (const command of parser.getCommands()) command.reset().help(format);
    parser.reset().help(() => groupedPage(parser, output));
  }
}

function groupedPage(parser: Parser, { colors, columns }: Output): string {
  const { strong } = palette(colors);
  const section = (heading: string, lines: readonly string[]): string =>
    [strong(`${heading}:`), ...lines.map((line) => `  ${line}`)].join("\n");
  const commands = parser.getCommands().map((command): HelpRow => [
    withArguments(command.getName(), command.getArgsDefinition()),
    command.getShortDescription().replace(/\.$/, ""),
  ]);
  const options = parser.getOptions().map(({ flags, typeDefinition, description }): HelpRow => [
    withArguments(flags.join(", "), typeDefinition),
    description.replace(/\.$/, ""),
  ]);
  const examples = parser.getExamples().map(({ name, description }): HelpRow => [name, description]);
  return [
    `${strong("Usage:")}   ${parser.getPath()} <command>\n${strong("Version:")} ${parser.getVersion()}`,
    wrap(parser.getDescription(), columns).join("\n"),
    ...inGroups(commands).map(([heading, rows]) => section(heading, columnsOf(rows, columns))),
    section("Options", columnsOf(options, columns)),
    // A wrapped command line could not be copied.
    section("Examples", columnsOf(examples, Infinity)),
  ].join("\n\n");
}

/** Appends a definition without the parser's types: `<name:string>` becomes `<name>`. */
function withArguments(name: string, definition = ""): string {
  return `${name} ${definition.replace(/:[^\]>]*/g, "")}`.trimEnd();
}
