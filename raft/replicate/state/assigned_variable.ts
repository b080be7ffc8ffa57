/**
 * Detects a common bug in commands: assigning to a variable that was destructured from the state. Nothing can
 * observe such an assignment, so this reads the source. A finding stops the program, so every doubt counts for it.
 *
 * @module
 */

/** Comments, strings and template literals, whose text is not code. */
const literals = /\/\/.*|\/\*[^]*?\*\/|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|`(?:[^`\\]|\\[^])*`/g;
/** A regular expression literal. A slash after these tokens is no division. */
const patterns = /(?<=(?:[(,=:&|!?[>]|\breturn)\s*)\/(?:[^/\\\n[]|\\.|\[(?:[^\]\\\n]|\\.)*\])+\//g;
/** The code within a template literal. */
const substitutions = /(?<=\$\{)[^}]*/g;

function withoutLiterals(code: string): string {
  return code.replace(new RegExp(`${literals.source}|${patterns.source}`, "g"), (literal) => {
    const inner = literal.startsWith("`") ? literal.match(substitutions) : null;
    return inner?.map(withoutLiterals).join(";") ?? " ";
  });
}

/**
 * Searches a command's source code for an assignment to a destructured field of the state. Returns the name of the
 * field, or null if there is none. An example is `({ visits }, by) => visits += by`. Such an assignment does not change
 * the state, whereas `({ list }) => list.push(1)` does.
 */
export function assignedVariable(command: string): string | null {
  const source = withoutLiterals(command);
  // In `state => f({ id })`, the first parenthesis follows the arrow, and holds no parameters.
  const [, names = ""] = /^[^(=]*\(\s*\{([^{}]*)\}/.exec(source) ?? [];
  for (const part of names.split(",")) {
    const [, key = "", variable = key] = /^\s*([\w$]+)\s*(?::\s*([\w$]+))?/.exec(part) ?? [];
    // A minifier gives variables short names, and may reuse them.
    const isMinified = variable !== key && variable.length <= 2;
    if (key === "" || isMinified) continue;
    const name = `(?<![#\\w$]|\\.\\s*)${variable.replaceAll("$", "\\$")}(?![\\w$])`;
    const body = source.slice(source.indexOf("}") + 1);
    if (isAssigned(name, body) && !mayBeRedeclared(name, body)) return key;
  }
  return null;
}

/** `name` is a pattern, here and below. */
function isAssigned(name: string, body: string): boolean {
  const operator = String.raw`\+\+|--|(?:[-+*/%&|^]|\*\*|\?\?|&&|\|\|)?=(?![=>])`;
  return new RegExp(String.raw`${name}\s*(?:${operator})|(?:\+\+|--)${name}(?!\s*[.[])`).test(body);
}

/** Whether an inner scope may have its own variable of that name. */
function mayBeRedeclared(name: string, body: string): boolean {
  return [
    String.raw`\b(?:let|const|var)\b(?:[^;=]*|[^;]*,\s*)${name}`,
    String.raw`${name}\s*=>`,
    // The parameters of an arrow function, a function, a method or a catch clause.
    String.raw`${name}[^();]*\)\s*=>`,
    String.raw`(?<![\w$])(?!(?:if|for|while|switch)\b)[\w$]+\s*\([^();]*${name}[^();]*\)\s*\{`,
    String.raw`\bclass\b`,
  ].some((declaration) => new RegExp(declaration).test(body));
}
