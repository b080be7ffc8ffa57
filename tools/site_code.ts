/**
 * Renders code for the site: the code blocks of guides, and whole source files.
 *
 * @module
 */
// @ts-types="./highlight.d.ts"
import highlighter from "npm:highlight.js@11.13.1/lib/common";

const entities: Readonly<Record<string, string>> = { "&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;" };

/** Escapes text for HTML content or a quoted attribute. */
export function escape(text: string): string {
  return text.replace(/[&<>"]/g, (character) => entities[character] ?? character);
}

/** Returns code as HTML. Code in an unknown language stays plain. */
function highlight(code: string, language: string): string {
  return highlighter.getLanguage(language) === undefined
    ? escape(code)
    : highlighter.highlight(code, { language }).value;
}

/** Matches a prompt and the command after it in a `console` block, including the command's continuation lines. */
const typed = /^(\$|balsa>) ((?:.*\\\n)*.*)/gm;

/** Renders a code block. For a `console` block, the copy button copies only the commands, without prompts or output. */
export function codeBlock(code: string, language: string): string {
  if (language !== "console") return `<div class="block"><pre><code>${highlight(code, language)}</code></pre></div>\n`;
  const commands = [...code.matchAll(typed)];
  const forShell = commands.filter(([, prompt]) => prompt === "$");
  const copied = (forShell.length > 0 ? forShell : commands).map(([, , command]) => command).join("\n");
  // `split` yields output, prompt, command, output and so on.
  const parts = code.split(typed).map((part, at) => {
    if (at % 3 === 0) return `<samp>${escape(part)}</samp>`;
    return at % 3 === 1 ? `<span class="prompt">${escape(part)} </span>` : highlight(part, "sh");
  });
  return `<div class="block" data-copy="${escape(copied || code)}"><pre><code>${parts.join("")}</code></pre></div>\n`;
}

/**
 * Splits highlighted code into lines. A `<span>` that covers several lines, such as a comment, is closed at the end of
 * each line and reopened on the next.
 */
function linesOf(html: string): string[] {
  const open: string[] = [];
  return html.split("\n").map((line) => {
    const before = open.join("");
    for (const [tag] of line.matchAll(/<\/?span[^>]*>/g)) {
      if (tag === "</span>") open.pop();
      else open.push(tag);
    }
    return before + line + "</span>".repeat(open.length);
  });
}

/** Returns the name of the function, class or method that a line declares, or null. */
function declaredIn(line: string): string | null {
  const [, outer, method] =
    /^(?:export )?(?:async )?(?:function|class|interface|type|const) (\w+)|^ {2}(?:async |static |get |readonly )*#?(\w+)(?: = )?\((?:.*\{)?$/
      .exec(line) ?? [];
  return outer ?? method ?? null;
}

/** Renders a source file with numbered lines and an anchor for each declaration. */
export function sourceListing(file: string, text: string): string {
  const names = text.split("\n").map(declaredIn);
  const lines = linesOf(highlight(text.trimEnd(), file.split(".").at(-1) ?? "")).map((line, at) => {
    const name = names[at] ?? null;
    return `<li${name !== null && names.indexOf(name) === at ? ` id="${name}"` : ""}><code>${line}</code></li>`;
  });
  return `<h1>${escape(file)}</h1><ol class="code">${lines.join("")}</ol>`;
}
