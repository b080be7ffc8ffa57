/**
 * Finds uses of built-ins that a runtime does not support yet. TypeScript resolves each name in the sources. MDN's
 * compatibility data gives the first runtime version that supports the name. For Node's modules, that version comes
 * from the `@since` tags in their type declarations.
 *
 * @module
 */
import compatibility from "npm:@mdn/browser-compat-data@8.1.14" with { type: "json" };
import ts from "npm:typescript@6.0.3";

/** The oldest supported version of each runtime, keyed by MDN's name for the runtime. */
export type Oldest = Readonly<Partial<Record<"deno" | "nodejs" | "bun", string>>>;

/** A node in MDN's data tree. It holds a feature's members, and the feature's support information under `__compat`. */
interface Feature {
  readonly [name: string]: Feature | undefined;
}
interface Support {
  // deno-lint-ignore camelcase -- a field of MDN's data
  readonly version_added: string | boolean;
}

const { javascript, api } = compatibility as unknown as Record<string, Feature>;
const places = [javascript?.["builtins"], api];

/** A version number that is later than every real version. */
const never = "9999";

/**
 * The package with Node's types. It is fetched separately, because importing it would replace Deno's own Node types in
 * all tests.
 */
const nodeTypes = "@types/node@26.6.13";
/**
 * The directory of Node's types. It is derived from TypeScript's path, because Deno's npm cache keeps all packages in
 * one directory, as `NAME/VERSION/`.
 */
const nodeLib = `${ts.getDefaultLibFilePath({}).replace(/typescript.*/, "")}${nodeTypes.replace(/@(?=\d)/, "/")}/`;

async function deno(...args: string[]): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  if (!success) throw new Error(`Cannot run deno ${args.join(" ")}: ${new TextDecoder().decode(stderr)}`);
  return new TextDecoder().decode(stdout);
}

/**
 * Loads modules and their imports into a TypeScript program. `virtualFiles` supplies files that are not on disk, as a
 * map from path to contents.
 */
async function open(modules: readonly string[], virtualFiles: Readonly<Record<string, string>>): Promise<ts.Program> {
  await deno("cache", "--quiet", "--no-config", "--no-lock", `npm:${nodeTypes}`);
  const sources: Record<string, string> = { ...virtualFiles, "/deno.d.ts": await deno("types") };
  const options: ts.CompilerOptions = {
    target: ts.ScriptTarget.ESNext,
    module: ts.ModuleKind.ESNext,
    lib: ["lib.esnext.d.ts"],
    types: [],
    moduleResolution: ts.ModuleResolutionKind.Bundler,
    allowImportingTsExtensions: true,
    noEmit: true,
  };
  const host = ts.createCompilerHost(options);
  const { fileExists, readFile } = host;
  host.fileExists = (path) => path in sources || fileExists(path);
  host.readFile = (path) => sources[path] ?? readFile(path);
  return ts.createProgram([...modules, "/deno.d.ts", `${nodeLib}index.d.ts`], options, host);
}

/** Whether the version `a`, such as "v22.10.0", is later than `b`. */
function isLater(a: string, b: string): boolean {
  const [left = [], right = []] = [a, b].map((version) => version.split(/\D+/).filter(Boolean).map(Number));
  const at = left.findIndex((part, index) => part !== (right[index] ?? 0));
  return at >= 0 && (left[at] ?? 0) > (right[at] ?? 0);
}

/**
 * Returns the first version of a runtime that supports a global or an interface member. Returns null if MDN has no data
 * on that name.
 */
function addedIn(runtime: string, names: readonly string[]): string | null {
  for (const place of places) {
    const feature = names.reduce<Feature | undefined>((inside, name) => inside?.[name], place);
    const support = feature?.["__compat"]?.["support"]?.[runtime] as unknown as
      | Support
      | readonly Support[]
      | undefined;
    const [newest] = [support ?? []].flat();
    if (newest !== undefined) return newest.version_added === false ? never : String(newest.version_added);
  }
  return null;
}

/** Returns MDN's name for the interface or class that owns a declaration, or "" for a global. */
function ownerOf({ parent }: ts.Declaration): string {
  const owner = ts.isInterfaceDeclaration(parent) || ts.isClassDeclaration(parent) ? parent.name?.text ?? "" : "";
  return owner.replace(/Constructor$/, "").replace(/^Readonly(?=Array|Map|Set)/, "").replace(
    "IteratorObject",
    "Iterator",
  );
}

/**
 * Returns the runtimes whose oldest supported version lacks the declared built-in. Each result names the runtime and
 * the version that added the built-in, such as "nodejs 24.0.0".
 */
function lacking(declaration: ts.Declaration, name: string, oldest: Oldest): string[] {
  if (declaration.getSourceFile().fileName.startsWith(nodeLib)) {
    const since = ts.getJSDocTags(declaration).find(({ tagName }) => tagName.text === "since")?.comment;
    const versions = String(since ?? "0").split(", ");
    const { nodejs = never } = oldest;
    return versions.every((version) => isLater(version, nodejs)) ? [`nodejs ${versions.join()}`] : [];
  }
  const owner = ownerOf(declaration);
  const common = /^(?:Big)?(?:Int|Uint|Float)\d+(?:Clamped)?Array$/.test(owner) ? ["TypedArray"] : [];
  const paths = owner === "" ? [[name]] : [owner, ...common].map((one) => [one, name]);
  return Object.entries(oldest).flatMap(([runtime, version]) => {
    const added = paths.map((names) => addedIn(runtime, names)).find((found) => found !== null) ?? "0";
    return isLater(added, version) ? [`${runtime} ${added}`] : [];
  });
}

/** Returns the declarations of the built-in that an identifier refers to, if any. */
function builtinOf(node: ts.Identifier, checker: ts.TypeChecker): readonly ts.Declaration[] {
  // Destructuring, as in `const { toHex } = bytes`, also accesses a member.
  const isDestructured = ts.isBindingElement(node.parent) && ts.isObjectBindingPattern(node.parent.parent);
  const symbol = isDestructured
    ? checker.getTypeAtLocation(node.parent.parent).getProperty((node.parent.propertyName ?? node).getText())
    : checker.getSymbolAtLocation(node);
  return (symbol?.declarations ?? []).filter((one) => one.getSourceFile().isDeclarationFile);
}

/**
 * Returns the built-ins that `modules` or their imports use, but that a runtime lacks. Each result has the form
 * `FILE: NAME needs RUNTIME VERSION`. `oldestFor` returns the runtimes that a file must support. `virtualFiles`
 * supplies files that are not on disk.
 */
export async function missingBuiltins(
  modules: readonly string[],
  oldestFor: (path: string) => Oldest,
  virtualFiles: Readonly<Record<string, string>> = {},
): Promise<string[]> {
  const program = await open(modules, virtualFiles);
  const checker = program.getTypeChecker();
  const found = new Set<string>();
  const visit = (node: ts.Node, path: string): void => {
    ts.forEachChild(node, (child) => visit(child, path));
    if (!ts.isIdentifier(node)) return;
    const declarations = builtinOf(node, checker);
    const lacks = declarations.map((declaration) => lacking(declaration, node.text, oldestFor(path)));
    // A name can have several declarations, because newer type libraries add overloads to old names. Accept the name if
    // all runtimes support at least one of its declarations.
    if (declarations[0] === undefined || lacks.some((runtimes) => runtimes.length === 0)) return;
    const name = [ownerOf(declarations[0]), node.text].filter(Boolean).join(".");
    found.add(`${path}: ${name} needs ${[...new Set(lacks.flat())].join(", ")}`);
  };
  for (const file of program.getSourceFiles()) if (!file.isDeclarationFile) visit(file, file.fileName);
  return [...found].sort();
}
