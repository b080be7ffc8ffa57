/**
 * Turns the help of a command, which is written for a terminal, into Markdown.
 *
 * Empty lines divide a command's `details` into blocks:
 *
 * | A block | becomes |
 * |---|---|
 * | of lines such as "lease list: show all leases" | a list of usages |
 * | of one line without closing punctuation | a heading |
 * | of a label and indented lines of JSON | the label and a code block |
 * | that starts with "- " or "1. " | a list |
 * | of any other form | a paragraph |
 *
 * @module
 */

/** Escapes the characters that Markdown would interpret in a paragraph or a table cell. */
export function escape(text: string): string {
  return text.replace(/[\\`*_<>[\]|]/g, "\\$&");
}

/** Returns the Markdown blocks for the `details` of the command with this name. */
export function detailsMarkdown(name: string, details: readonly string[]): string[] {
  return details.join("\n").split("\n\n").map((block) => blockMarkdown(name, block));
}

function blockMarkdown(name: string, block: string): string {
  const lines = block.split("\n");
  const [first = "", ...rest] = lines;
  if (lines.every((line) => line.startsWith(`${name} `) && line.includes(": "))) {
    return lines.map((line) => prose(line.replace(/^(.+?): /, "- `$1`: "))).join("\n");
  }
  if (rest.length === 0) return /[.:]$/.test(first) ? prose(first) : `#### ${prose(first)}`;
  if (rest.every((line) => /^ +\{/.test(line))) {
    return [prose(first), "", "```json", ...rest.map((line) => line.trim()), "```"].join("\n");
  }
  const isList = /^(?:-|1\.) /.test(block);
  return isList ? block.split(/\n(?! )/).map(prose).join("\n") : prose(block);
}

/** Joins wrapped lines. Keeps code spans, shows flags and JSON objects as code too, and escapes the rest. */
function prose(text: string): string {
  const parts = text.replace(/\n */g, " ").split(/(`[^`]+`|--[a-z][\w-]*|\{"\S+\})/);
  return parts.map((part, at) => {
    const isCode = at % 2 === 1;
    return isCode ? `\`${part.replaceAll("`", "")}\`` : escape(part);
  }).join("");
}
