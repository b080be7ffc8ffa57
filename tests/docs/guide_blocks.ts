/**
 * Takes programs from the guides.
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
