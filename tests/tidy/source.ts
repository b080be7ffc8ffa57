/** Scans TypeScript source without a parser, to find its code, its comments and its imports. */

/** A file in the repository. Its path is relative to the repository root. */
export interface Source {
  path: string;
  text: string;
}

/** After these tokens, a slash starts a regular expression rather than a division. */
const beforeRegExp =
  /(?:^|[([{}=,;:!&|?+\-*%~^<>]|=>|\b(?:return|typeof|case|in|of|do|else|void|throw|await|yield))\s*$/;

const tokens = {
  plainCode: /[^/"'`{}]+/y,
  lineComment: /\/\/[^\n]*/y,
  blockComment: /\/\*[^]*?\*\//y,
  string: /"(?:[^"\\\n]|\\[^])*"|'(?:[^'\\\n]|\\[^])*'/y,
  regExp: /\/(?![*/])(?:[^/\\[\n]|\\.|\[(?:[^\]\\\n]|\\.)*\])+\/[a-z]*/y,
  templatePart: /(?:[^`\\$]|\\[^]|\$(?!\{))*/y,
};

/** The results of `codeOf` by source text, because most checks scan every file. */
const scanned = { withStrings: new Map<string, string>(), withoutStrings: new Map<string, string>() };

function matchAt(pattern: RegExp, text: string, index: number): string | undefined {
  pattern.lastIndex = index;
  return pattern.exec(text)?.[0];
}

/**
 * Replaces comments with spaces. Unless `keepStrings` is set, does the same for the contents of strings. Preserves line
 * breaks.
 */
export function codeOf(text: string, { keepStrings = false } = {}): string {
  const known = keepStrings ? scanned.withStrings : scanned.withoutStrings;
  const code = known.get(text) ?? scan(text, keepStrings);
  known.set(text, code);
  return code;
}

function scan(text: string, keepStrings: boolean): string {
  let code = "";
  /** For each enclosing template literal, the number of open braces in its current `${…}`. */
  const templates: number[] = [];
  const blank = (part: string) => part.replace(/[^\n]+/g, (line) => " ".repeat(line.length));
  const inside = (part: string) => keepStrings ? part : part.slice(0, 1) + blank(part.slice(1, -1)) + part.slice(-1);
  const template = () => {
    const part = matchAt(tokens.templatePart, text, code.length) ?? "";
    code += keepStrings ? part : blank(part);
    if (text.startsWith("${", code.length)) {
      code += "${";
      templates.push(0);
    } else {
      code += text.slice(code.length, code.length + 1);
    }
  };
  while (code.length < text.length) {
    const index = code.length;
    const plainCode = matchAt(tokens.plainCode, text, index);
    if (plainCode !== undefined) {
      code += plainCode;
      continue;
    }
    const character = text.charAt(index);
    const open = templates.at(-1);
    const comment = matchAt(tokens.lineComment, text, index) ?? matchAt(tokens.blockComment, text, index);
    const string = matchAt(tokens.string, text, index);
    const isSlash = character === "/" && comment === undefined;
    const regExp = isSlash && beforeRegExp.test(code.slice(-40)) && matchAt(tokens.regExp, text, index);
    if (comment !== undefined) code += blank(comment);
    else if (string !== undefined) code += inside(string);
    else if (regExp) code += inside(regExp);
    else {
      code += character;
      if (character === "`") template();
      else if (open !== undefined && character === "{") templates.push((templates.pop() ?? 0) + 1);
      else if (open !== undefined && character === "}") {
        templates.pop();
        if (open === 0) template();
        else templates.push(open - 1);
      }
    }
  }
  return code;
}

/** Replaces everything but comments with spaces. */
export function commentsOf(text: string): string {
  const code = codeOf(text, { keepStrings: true });
  // Where the code has spaces, the text has a comment or spaces.
  return code.replace(
    /( {2,})|\S+(?: \S+)*/g,
    (part, spaces, at) => spaces ? text.slice(at, at + part.length) : " ".repeat(part.length),
  );
}

/**
 * Returns the specifiers that a file imports or re-exports, and the modules that it references by URL, such as workers.
 */
export function importsOf(text: string): { imported: string[]; named: string[] } {
  const code = codeOf(text, { keepStrings: true });
  const withoutStrings = codeOf(text);
  // Ignore matches inside string literals.
  const isCode = (match: RegExpExecArray) =>
    /\b(?:import|export|new)\b/.test(withoutStrings.slice(match.index, match.index + match[0].length));
  const find = (pattern: RegExp) => [...code.matchAll(pattern)].filter(isCode).map((match) => match[1] ?? "");
  return {
    imported: [
      ...find(/\b(?:import|export)\b(?<=(?:^|[;}\n])\s*\w+)[^"'`;=(]*?\bfrom\s*["']([^"']+)["']/g),
      ...find(/\bimport(?<=(?:^|[;}\n])\s*\w+)\s*["']([^"']+)["']/g),
      ...find(/\bimport\s*\(\s*["']([^"']+)["']/g),
    ],
    named: [
      ...find(/\bnew URL\(\s*["'](\.[^"']+\.ts)["'],\s*import\.meta\.url/g),
      ...find(/\bimport\.meta\.resolve\(\s*["'](\.[^"']+\.ts)["']/g),
    ],
  };
}

/** Returns the specifiers that are loaded together with a file: all but those of `import type` and `import()`. */
export function eagerImportsOf(text: string): string[] {
  const typesAndCalls = /\b(?:import|export) type\b|\bimport(?=\s*\()/g;
  return importsOf(text.replace(typesAndCalls, "ignored")).imported;
}

/** Resolves `specifier`, imported by `from`, to a path relative to the root. Returns `undefined` for a package. */
export function resolveImport(from: string, specifier: string): string | undefined {
  if (!specifier.startsWith(".")) return undefined;
  return new URL(specifier, `file:///${from}`).pathname.slice(1);
}
