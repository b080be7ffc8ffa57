/**
 * Takes programs and commands from the guides.
 *
 * @module
 */
import { assert } from "@std/assert";

/** Returns the first code block after the mention of a file. */
export function blockOf(page: string, file: string): string {
  const text = Deno.readTextFileSync(new URL(`../../docs/${page}.md`, import.meta.url));
  assert(text.includes(`\`${file}\``), `${page}.md does not mention ${file}`);
  return /^```\w.*\n([^]*?)^```/m.exec(text.slice(text.indexOf(`\`${file}\``)))![1]!;
}

/** A fenced code block of a guide. */
export interface Block {
  readonly language: string;
  /** Whether the block needs several machines, or would modify this one. */
  readonly isElsewhere: boolean;
  /** The paragraph before the block, on one line. */
  readonly introduction: string;
  /** The program that the introduction names last. */
  readonly file: string;
  readonly text: string;
}

/** Returns all code blocks of a page, including those in lists. */
export function blocksOf(page: string): Block[] {
  return [...page.matchAll(/^ *```(\S+)(.*)\n([^]*?)^ *```$/gm)].map((match) => {
    const [, language = "", marks = "", text = ""] = match;
    const paragraph = page.slice(0, match.index).trimEnd().split(/\n\n|```/).at(-1) ?? "";
    const introduction = paragraph.replaceAll("\n", " ");
    const file = [...introduction.matchAll(/`([\w.]+\.(?:m?[jt]s|py))`/g)].at(-1)?.[1] ?? "";
    return { language, isElsewhere: marks.includes("elsewhere"), introduction, file, text };
  });
}

/** Whether the block after `introduction` keeps running in a terminal of its own. */
export function needsOwnTerminal(introduction: string): boolean {
  return introduction.endsWith("in another terminal:");
}
