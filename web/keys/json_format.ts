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

/** Returns the JSON text of each member of an object, or null if the text is no JSON object. */
export function membersOf(text: string): Map<string, string> | null {
  const tokens = /^\s*\{/.test(text) ? tokensOf(text) : null;
  if (tokens === null) return null;
  const members = new Map<string, string>();
  let depth = 0;
  let start = 1;
  for (const [at, token] of tokens.entries()) {
    const endsMember = depth === 1 && (token === "," || token === "}") && at > start;
    depth += Number(token === "{" || token === "[") - Number(token === "}" || token === "]");
    if (!endsMember) continue;
    members.set(JSON.parse(tokens[start] ?? ""), tokens.slice(start + 2, at).join(""));
    start = at + 1;
  }
  return members;
}

/** Where a text stops being JSON. */
export interface JsonFault {
  readonly offset: number;
  /** Such as "line 2, column 5". */
  readonly place: string;
}

/** Returns the first token that does not fit; null for valid JSON. The errors of `JSON.parse` often have no position. */
export function jsonFaultOf(text: string): JsonFault | null {
  let offset = 0;
  const take = (token: RegExp): string | undefined => {
    while (/[ \t\n\r]/.test(text.charAt(offset))) offset++;
    token.lastIndex = offset;
    const [found] = token.exec(text) ?? [];
    offset += found?.length ?? 0;
    return found;
  };
  const takeString = (): boolean => {
    const found = take(/"[^"\\]*(?:\\.[^"\\]*)*"/y);
    if (found !== undefined && tokensOf(found) !== null) return true;
    offset -= found?.length ?? 0;
    return false;
  };
  /** The opening brackets that are not closed yet. */
  const open: string[] = [];
  const takeEnd = (): boolean => open.length > 0 && !!take(open.at(-1) === "{" ? /\}/y : /\]/y) && !!open.pop();
  while (open.at(-1) !== "{" || takeString() && take(/:/y)) {
    const bracket = take(/[{[]/y);
    if (bracket !== undefined) {
      open.push(bracket);
      if (!takeEnd()) continue;
    } else if (!takeString() && !take(/true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:e[+-]?\d+|E[+-]?\d+)?/y)) break;
    while (takeEnd());
    if (open.length === 0 && take(/$/y) !== undefined) return null;
    if (open.length === 0 || !take(/,/y)) break;
  }
  const lines = text.slice(0, offset).split("\n");
  return { offset, place: `line ${lines.length}, column ${[...lines.at(-1) ?? ""].length + 1}` };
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
