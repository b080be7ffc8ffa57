/** The checks that `tidy_test.ts` runs. Each takes source files and returns one message per violation. */
import { basename } from "node:path";
import { codeOf, commentsOf, eagerImportsOf, importsOf, resolveImport, type Source } from "./source.ts";

/** Maps a file or folder to the files and folders that it may import. A leading `!` excludes an entry. */
export type ImportRules = Record<string, string[]>;

/** Returns the most specific row that applies to `path`. A row applies if its key is `path` or a parent folder. */
function rowFor<Row>(table: Record<string, Row>, path: string): { key: string; row: Row } | undefined {
  const matching = Object.entries(table).filter(([key]) => path === key || (key.endsWith("/") && path.startsWith(key)));
  const [key, row] = matching.sort(([a], [b]) => b.length - a.length)[0] ?? [];
  return key === undefined || row === undefined ? undefined : { key, row };
}

function covers(entry: string, path: string): boolean {
  return entry === path || (entry.endsWith("/") && path.startsWith(entry)) || entry === "anything";
}

/** Returns whether an entry covers `path`, and no entry with a leading `!` excludes it. */
function isListed(entries: string[], path: string): boolean {
  const isExcluded = entries.some((entry) => entry.startsWith("!") && covers(entry.slice(1), path));
  return !isExcluded && entries.some((entry) => covers(entry, path));
}

/** Reports file imports that the rules do not allow. */
export function forbiddenImports(sources: Source[], rules: ImportRules): string[] {
  return sources.flatMap(({ path, text }) => {
    const rule = rowFor(rules, path);
    if (!rule) {
      return [`${path}: Cannot check its imports: no rule covers this file. Add a rule to the table in tidy_test.ts.`];
    }
    const allowed = rule.key.endsWith("/") ? [rule.key, ...rule.row] : rule.row;
    return importsOf(text).imported.flatMap((specifier) => {
      const target = resolveImport(path, specifier);
      if (target === undefined) return [];
      if (isListed(allowed, target)) return [];
      return [`${path}: Cannot import ${target}: ${rule.key} may import only ${allowed.join(", ") || "nothing"}.`];
    });
  });
}

/** Reports package imports that the rules do not allow. */
export function forbiddenPackages(sources: Source[], rules: ImportRules): string[] {
  return sources.flatMap(({ path, text }) => {
    const rule = rowFor(rules, path);
    const allowed = rule?.row ?? [];
    return importsOf(text).imported
      .filter((specifier) => resolveImport(path, specifier) === undefined)
      .filter((specifier) => !allowed.some((entry) => entry === "anything" || specifier.startsWith(entry)))
      .map((specifier) => {
        const may = allowed.map((entry) => `${entry}…`).join(", ") || "no package";
        return `${path}: Cannot import "${specifier}": ${rule?.key ?? "production code"} may import ${may}.`;
      });
  });
}

/**
 * Reports the rows that apply to no file, and the single files and packages that a row allows but does not import.
 * Folders and the `shared` entries describe a layer, so a row need not use them.
 */
export function unusedRules(sources: Source[], rules: ImportRules, shared: string[]): string[] {
  const byRow = Map.groupBy(sources, ({ path }) => rowFor(rules, path)?.key);
  return Object.entries(rules).flatMap(([key, row]) => {
    const files = byRow.get(key);
    if (files === undefined) return [`${key}: This rule applies to no file: remove it.`];
    const entries = row.filter((entry) => !/^!|\/$|^anything$/.test(entry) && !shared.includes(entry));
    if (entries.length === 0) return [];
    const targets = files.flatMap(({ path, text }) =>
      importsOf(text).imported.map((specifier) => resolveImport(path, specifier) ?? specifier)
    );
    return entries.filter((entry) => !targets.some((target) => target.startsWith(entry)))
      .map((entry) => `${key}: No file imports ${entry}: remove it from this rule.`);
  });
}

/** Reports imports with a computed specifier, because they cannot be checked against the rules. */
export function computedImports(sources: Source[]): string[] {
  return sources
    // Importing the main module is allowed: its path is only known at run time.
    .filter(({ text }) => /\bimport\s*\(\s*(?!Deno\.mainModule\))[^"'\s]/.test(codeOf(text)))
    .map(({ path }) => `${path}: Cannot import a computed specifier: use a string literal.`);
}

/** Maps each file to the files that it imports. If `named` is set, files that it references by URL are included too. */
function graphOf(sources: Source[], { named = false } = {}): Map<string, string[]> {
  return new Map(sources.map(({ path, text }) => {
    const imports = importsOf(text);
    const specifiers = named ? [...imports.imported, ...imports.named] : imports.imported;
    return [path, specifiers.flatMap((specifier) => resolveImport(path, specifier) ?? [])];
  }));
}

/** Returns the cycles of a graph. Each cycle is a list of nodes that starts and ends with the same node. */
function cyclesOf(graph: ReadonlyMap<string, Iterable<string>>): string[][] {
  const done = new Set<string>();
  const cycles: string[][] = [];
  const visit = (path: string, trail: string[]) => {
    const start = trail.indexOf(path);
    if (start >= 0) cycles.push([...trail.slice(start), path]);
    if (start >= 0 || done.has(path)) return;
    for (const next of graph.get(path) ?? []) visit(next, [...trail, path]);
    done.add(path);
  };
  for (const path of graph.keys()) visit(path, []);
  return cycles;
}

/** Reports import cycles between files. */
export function importCycles(sources: Source[]): string[] {
  return cyclesOf(graphOf(sources)).map((cycle) => `Cannot have an import cycle: ${cycle.join(" -> ")}.`);
}

/**
 * Reports import cycles between folders. Within each folder, each subfolder (with everything in it) is one unit, and
 * the folder's own files are another. The imports between these units must not form a cycle. Type imports count too.
 * In a top-level folder, each file is a unit, because entry points lie beside definitions that all subfolders share.
 */
export function folderCycles(sources: Source[]): string[] {
  const graph = new Map<string, Map<string, string>>();
  for (const [path, targets] of graphOf(sources)) {
    for (const target of targets) {
      let common = 0;
      while (common < path.length && path[common] === target[common]) common++;
      const entryOf = (file: string) =>
        file.slice(0, file.indexOf("/", common) + 1) || file.replace(/^([^/]+\/.+\/)[^/]+$/, "$1*");
      const edges = graph.get(entryOf(path)) ?? new Map<string, string>();
      graph.set(entryOf(path), edges.set(entryOf(target), `${path} imports ${target}`));
    }
  }
  return cyclesOf(new Map([...graph].map(([entry, edges]) => [entry, [...edges.keys()]])))
    .filter((cycle) => cycle.some((entry) => entry.endsWith("/")))
    .map((cycle) => {
      const imports = cycle.slice(1).map((entry, position) => graph.get(cycle[position] ?? "")?.get(entry));
      return `Cannot have an import cycle between folders: ${imports.join("; ")}.`;
    });
}

/** Reports imports of files that do not exist. */
export function brokenImports(sources: Source[]): string[] {
  const paths = new Set(sources.map(({ path }) => path));
  return [...graphOf(sources)].flatMap(([path, targets]) =>
    targets.filter((target) => target.endsWith(".ts") && !paths.has(target))
      .map((target) => `${path}: Cannot import ${target}: there is no such file.`)
  );
}

/** Reports files in `folders` that are not reachable from any entry point. */
export function unreachable(sources: Source[], folders: string[], entries: string[]): string[] {
  const graph = graphOf(sources, { named: true });
  const reached = new Set<string>();
  const visit = (path: string) => {
    if (reached.has(path)) return;
    reached.add(path);
    graph.get(path)?.forEach(visit);
  };
  entries.forEach(visit);
  return [...graph.keys()]
    .filter((path) => folders.some((folder) => path.startsWith(folder)) && !reached.has(path))
    .map((path) => `${path}: No entry point in deno.json and no test reaches this file: use it or delete it.`);
}

/** Reports the files among `forbidden` that the files among `roots` load at run time, directly or through others. */
export function forbiddenLoads(sources: Source[], roots: string[], forbidden: string[]): string[] {
  const texts = new Map(sources.map(({ path, text }) => [path, text]));
  // The shortest chain of imports to each file. The loop also visits the entries that it adds.
  const chains = new Map([...texts.keys()].filter((path) => isListed(roots, path)).map((path) => [path, [path]]));
  const violations: string[] = [];
  for (const [path, chain] of chains) {
    for (const specifier of eagerImportsOf(texts.get(path) ?? "")) {
      const target = resolveImport(path, specifier);
      if (target === undefined || chains.has(target)) continue;
      if (isListed(forbidden, target)) {
        violations.push(`${chain.join(" -> ")}: Cannot load ${target}: import only its types, or use import().`);
      } else {
        chains.set(target, [...chain, target]);
      }
    }
  }
  return violations;
}

/** Returns a `path:line: message: text` line for each match of the pattern. */
function occurrences({ path }: Source, text: string, pattern: RegExp, message: string): string[] {
  return [...text.matchAll(new RegExp(pattern, "g"))].map((match) => {
    const line = text.slice(0, match.index).split("\n").length;
    return `${path}:${line}: ${message}: found "${match[0].trim()}".`;
  });
}

/** Reports uses of names that the rules ban from a folder. */
export function bannedNames(sources: Source[], rules: Record<string, RegExp>): string[] {
  return Object.entries(rules).flatMap(([folder, pattern]) =>
    sources.filter(({ path }) => path.startsWith(folder)).flatMap((source) =>
      occurrences(source, codeOf(source.text), pattern, `Cannot use a banned name in ${folder}`)
    )
  );
}

/** Reports each `object["name"]` whose name some class declares protected or private. TypeScript allows that. */
export function privacyBypasses(sources: Source[]): string[] {
  const declaration = /\b(?:protected|private)(?: (?:static|abstract|override|readonly|async|get|set))* \*?(\w+)/g;
  const names = sources.flatMap(({ text }) => [...codeOf(text).matchAll(declaration)].map(([, name]) => name));
  const index = `\\["(?:${[...new Set(names)].join("|")})"\\]`;
  // After a capitalized name, the brackets select from a type, unless a call follows.
  const pattern = new RegExp(`(?:\\b[a-z]\\w*|[)\\]!]|\\?\\.)${index}|${index}\\(`);
  const message = "Cannot index an object to get past its privacy; pass what the module needs";
  return sources.flatMap((source) => occurrences(source, codeOf(source.text, { keepStrings: true }), pattern, message));
}

/** Reports members of a `DisposableStack` that the polyfill in `tools/runtime.ts` lacks. */
export function missingFromPolyfill(sources: Source[]): string[] {
  const message =
    "Cannot call this in a browser, where the polyfill of DisposableStack has only use() and [Symbol.dispose]()";
  return sources.filter(({ text }) => text.includes("DisposableStack")).flatMap((source) => {
    const code = codeOf(source.text);
    const stacks = [...code.matchAll(/(\w+)\??\s*(?::|=\s*new)\s+DisposableStack\b/g)].map(([, name]) => name);
    const receivers = ["DisposableStack\\(\\)", ...stacks].join("|");
    const pattern = new RegExp(`\\b(?:${receivers})\\s*\\??\\.(?!use\\b)\\w+|\\bAsyncDisposableStack\\b`);
    return occurrences(source, code, pattern, message);
  });
}

/** Reports tests that are skipped or marked `only`. */
export function skippedTests(sources: Source[]): string[] {
  const pattern = /\b(?:Deno\.test|describe|it|test)\s*\.\s*(?:only|skip|ignore)\b|\b(?:ignore|only)\s*:\s*true\b/;
  return sources.flatMap((source) => occurrences(source, codeOf(source.text), pattern, "Cannot skip tests"));
}

/** Reports paths that exist on only one machine. */
export function machinePaths(sources: Source[]): string[] {
  const pattern = /(?<=^|[\s"'`(=:,[<])\/(?:home|work|tmp|root|Users)\b/;
  return sources.flatMap((source) => occurrences(source, source.text, pattern, "Cannot use a machine-specific path"));
}

/**
 * Reports references in comments and docs to files that do not exist. A bare file name refers to a file in the same
 * folder, a file in the root, or the only file with that name. Docs also mention the reader's own files, so in docs the
 * check skips code blocks and any names without a folder.
 */
export function missingFiles(texts: Source[]): string[] {
  const paths = Map.groupBy(texts.map(({ path }) => path), (path) => basename(path));
  const exists = (name: string, from: string): boolean => {
    const folder = from.slice(0, from.lastIndexOf("/") + 1);
    const found = (paths.get(basename(name)) ?? []).filter((path) => path === name || path.endsWith(`/${name}`));
    if (found.includes(folder + name) || found.includes(name)) return true;
    return name.includes("/") ? found.length > 0 : found.length === 1;
  };
  return texts.flatMap((source) => {
    const isCode = source.path.endsWith(".ts");
    if (!isCode && !source.path.endsWith(".md")) return [];
    const prose = isCode ? commentsOf(source.text) : source.text.replace(/^```.*?^```/gms, "");
    const names = [...prose.matchAll(/(?<![\w/.@-])(?:[a-z_\d]+\/)*[a-z][a-z_\d]*\.ts\b/g)].map(([name]) => name);
    return [...new Set(names)]
      .filter((name) => (isCode || name.includes("/")) && !exists(name, source.path))
      .map((name) => `${source.path}: Cannot find the referenced file ${name}: give its path.`);
  });
}
