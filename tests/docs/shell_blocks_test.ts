/** Every shell block must mean the same when it is pasted into an interactive bash or zsh with default options. */
import { assertEquals } from "@std/assert";
import { globSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { blocksOf } from "./guide_blocks.ts";

const root = fileURLToPath(new URL("../../", import.meta.url));

/** Patterns that are meant as patterns: they match the files of an earlier step. */
const patterns = ["app.db*;", "out/mr-out-*"];

/** Returns the words that zsh would not pass on as they are: a comment, a pattern, or a reference to the history. */
function hazardsIn(commands) {
  const unquoted = commands
    .replace(/\$[!?]|!(?=[ =])/g, "_")
    // The history is also expanded between double quotes.
    .replace(/\\.|'[^']*'|"(?:\\.|[^"\\])*"/gs, (quoted) => /^".*!/s.test(quoted) ? quoted : "_");
  return unquoted.split(/\s+/).filter((word) => /^#|^=\w|[?*!]|\[.+\]/.test(word));
}

function commandsIn({ language, text }) {
  if (language === "console") return text.match(/(?<=^ *\$ )(?:.*\\\n)*.*/gm) ?? [];
  return ["sh", "bash", "zsh", "shell"].includes(language) ? [text] : [];
}

Deno.test("shell blocks: the check finds what zsh reads differently", () => {
  for (const word of ["#", "host/keys?limit=1", "users/*", "hi!", '"hi!"', "[::1]:7001", "=value"]) {
    assertEquals(hazardsIn(`balsa ${word}`), [word]);
  }
  assertEquals(hazardsIn(`curl "a?b #" 'c*!' \\? & n1=$!; [ ! $? != 0 ]`), []);
});

Deno.test("shell blocks: none has a comment, an unintended pattern or a reference to the history", () => {
  const found = globSync(["*.md", "{docs,examples,tests,without_jsr}/**/*.md"], { cwd: root }).flatMap((page) =>
    blocksOf(readFileSync(root + page, "utf8")).flatMap(commandsIn).flatMap(hazardsIn).map((word) => ({ page, word }))
  );
  assertEquals(found.filter(({ word }) => !patterns.includes(word)), [], "quote these, or move them into the prose");
  assertEquals(patterns.filter((pattern) => !found.some(({ word }) => word === pattern)), [], "no longer used");
});
