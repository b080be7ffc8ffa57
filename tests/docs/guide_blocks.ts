/**
 * Takes programs and commands from the guides.
 *
 * @module
 */
import { assert } from "@std/assert";

const docs = new URL("../../docs/", import.meta.url);

/**
 * Returns a file that a guide names: the target of the link on its first mention, or else the next code block. So the
 * same test also runs the last release's guide, which may print what is now a file in `examples/`.
 */
export function blockOf(page: string, file: string): string {
  const text = Deno.readTextFileSync(new URL(`${page}.md`, docs));
  const mention = `\`${file}\``;
  assert(text.includes(mention), `${page}.md does not mention ${file}`);
  const rest = text.slice(text.indexOf(mention) + mention.length);
  const link = /^\]\((\.\.\/examples\/[^)]+)\)/.exec(rest)?.[1];
  return link === undefined ? /^```\w.*\n([^]*?)^```/m.exec(rest)![1]! : Deno.readTextFileSync(new URL(link, docs));
}

/** Returns the pages whose blocks are `examples/bookmarks.ts`: `modelling.md`, and those that its introduction links to. */
export function bookmarksPages(): string[] {
  const [introduction = ""] = Deno.readTextFileSync(new URL("modelling.md", docs)).split(/^## /m);
  return ["modelling.md", ...introduction.match(/(?<=\]\()\w+\.md(?=\))/g) ?? []].map((name) => `docs/${name}`);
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
