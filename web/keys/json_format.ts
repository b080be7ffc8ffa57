/**
 * Formats JSON by changing only the whitespace between its tokens. Parsing and serializing it would round large
 * numbers, reorder integer keys and drop duplicate ones.
 *
 * @module
 */

/** Deeper JSON is not formatted, because its indentation could take far more memory than the value. */
const maxDepth = 32;

/** Returns the tokens of a JSON text, or null if it is invalid. An empty object or array is one token. */
function tokensOf(text: string): string[] | null {
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  return text.match(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\}|\[\]|[{}[\],:]|[^\s{}[\],:"]+/g);
}

/** Returns JSON without whitespace between its tokens, or null if the text is not JSON. */
export function compactJson(text: string): string | null {
  return tokensOf(text)?.join("") ?? null;
}

/** Whether a text is a JSON object or array. */
export function isJsonDocument(text: string): boolean {
  return /^\s*[{[]/.test(text) && tokensOf(text) !== null;
}

/** Returns an object or an array with one member on each line, or null if the text is anything else. */
export function formatJson(text: string): string | null {
  const tokens = tokensOf(text);
  if (tokens === null || tokens.length === 1) return null;
  let formatted = "";
  let depth = 0;
  const newLine = (): string => `\n${"  ".repeat(depth)}`;
  for (const token of tokens) {
    const opens = token === "{" || token === "[";
    const closes = token === "}" || token === "]";
    depth += Number(opens) - Number(closes);
    if (depth > maxDepth) return null;
    formatted += (closes ? newLine() : "") + token + (opens || token === "," ? newLine() : token === ":" ? " " : "");
  }
  return formatted;
}
