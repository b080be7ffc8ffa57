/**
 * The progress line of `export`, `import` and `snapshot save`, which is shown if standard error is a terminal.
 *
 * @module
 */
import type { Output } from "./output.ts";
import { clip, renderBar } from "./render.ts";

/** Carriage return, then clear to the end of the line. */
const clearLine = "\r\x1b[K";

/** Replaces the line. It has a bar for `share`, from 0 to 1, unless that is null. */
export function showProgress(output: Output, share: number | null, text: string): void {
  if (!output.isStderrTerminal) return;
  // Only the current line can be cleared, so the text must not wrap.
  output.control(clearLine + clip(share === null ? `${text} …` : renderBar(share, text), output.columns - 1));
}

/** Removes the line. */
export function clearProgress(output: Output): void {
  if (output.isStderrTerminal) output.control(clearLine);
}
