/**
 * The notice that the MIT licence requires in a bundle. That of the `balsa` command stands in `shell/main.ts`.
 *
 * @module
 */

/** Returns Balsa's licence as a comment. `others` are the copyright lines of bundled packages with the same licence. */
export function licenceComment(...others: readonly string[]): string {
  const licence = Deno.readTextFileSync(new URL("../LICENSE", import.meta.url));
  return `/*!\n${licence.replace(/^Copyright.*/m, (own) => [own, ...others].join("\n"))}*/\n`;
}
