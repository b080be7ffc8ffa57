import type { OptionDefinition } from "./definition.ts";
import type { CommandNode } from "./node.ts";

/** Formats rows as aligned lines, indented by two spaces. */
function table(rows: string[][]): string {
  const widths: number[] = [];
  for (const row of rows) {
    row.forEach((cell, i) => widths[i] = Math.max(widths[i] ?? 0, cell.length));
  }
  return rows.map((row) =>
    `  ${row.map((cell, i) => cell.padEnd(widths[i] ?? 0)).join("  ")}`
      .trimEnd()
  ).join("\n");
}

function section(title: string, body: string): string {
  return body === "" ? "" : `\n${title}:\n\n${body}\n`;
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
  const version = command.getVersion();
  return `\nUsage:   ${`${command.getPath()} ${withoutTypes(command.getUsage())}`.trimEnd()}\n` +
    (version === undefined ? "" : `Version: ${version}\n`) +
    section(
      "Description",
      command.getDescription().trim().split("\n").map((line) => `  ${line}`.trimEnd()).join("\n"),
    ) +
    section(
      "Options",
      table(
        command.getOptions().map((option) => [
          option.flags.join(", "),
          withoutTypes(option.typeDefinition),
          `- ${option.description}`,
          hints(option),
        ]),
      ),
    ) +
    section(
      "Commands",
      table(
        command.commands.map((one) => [
          one.name,
          withoutTypes(one.getArgumentsDefinition()),
          `- ${one.getShortDescription()}`,
        ]),
      ),
    ) +
    section(
      "Examples",
      table(
        command.examples.map((
          { name, description },
        ) => [name, description]),
      ),
    );
}
