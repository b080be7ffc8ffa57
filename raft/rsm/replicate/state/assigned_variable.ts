/**
 * Detects a common bug in commands: assigning to a variable that was destructured from the state.
 *
 * @module
 */

/** Comments, strings and template literals, whose text is not code. */
const literals = /\/\/.*|\/\*[^]*?\*\/|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|`(?:[^`\\]|\\[^])*`/g;
/** The code within a template literal. */
const substitutions = /(?<=\$\{)[^}]*/g;

function withoutLiterals(code: string): string {
  return code.replace(literals, (literal) => {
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
  const [, names = ""] = /^[^(]*\(\s*\{([^{}]*)\}/.exec(source) ?? [];
  for (const part of names.split(",")) {
    const [, key = "", variable = key] = /^\s*([\w$]+)\s*(?::\s*([\w$]+))?/.exec(part) ?? [];
    if (key === "") continue;
    const name = variable.replaceAll("$", "\\$");
    const assigned = `(?<![.\\w$])${name}\\s*(?:\\+\\+|--|(?:[-+*/%&|^]|\\*\\*|\\?\\?|&&|\\|\\|)?=(?![=>]))`;
    if (new RegExp(`${assigned}|(?:\\+\\+|--)${name}(?![\\w$]|\\s*[.[])`).test(source.slice(source.indexOf("}") + 1))) {
      return key;
    }
  }
  return null;
}
