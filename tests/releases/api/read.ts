/**
 * Reads the public API of a checkout from the output of `deno doc --json`.
 *
 * @module
 */
import { pathToFileURL } from "node:url";
import { type Api, type Definition, keyword, type Signature, type Slot, type Type } from "./types.ts";

/** A node of the output, reduced to the fields that matter here. Which of them it has depends on its `kind`. */
interface DocNode {
  readonly kind?: string;
  readonly name?: string;
  readonly declarationKind?: string;
  readonly value?: unknown;
  readonly optional?: boolean;
  readonly isStatic?: boolean;
  readonly accessibility?: string;
  readonly jsDoc?: { readonly tags?: readonly { readonly kind: string }[] };
  readonly location?: { readonly filename: string };
  readonly typeName?: string;
  readonly resolution?: DocNode;
  readonly operator?: string;
  readonly def?: DocNode;
  readonly functionDef?: DocNode;
  readonly tsType?: DocNode;
  readonly returnType?: DocNode;
  readonly left?: DocNode;
  readonly constraint?: DocNode;
  readonly default?: DocNode;
  readonly extends?: string | readonly DocNode[];
  readonly typeParams?: readonly DocNode[];
  readonly params?: readonly DocNode[];
  readonly constructors?: readonly DocNode[];
  readonly methods?: readonly DocNode[];
  readonly properties?: readonly DocNode[];
  readonly callSignatures?: readonly DocNode[];
  readonly indexSignatures?: readonly DocNode[];
}

interface DocSymbol {
  readonly name: string;
  readonly declarations: readonly DocNode[];
}

function isPublic({ accessibility = "public", jsDoc }: DocNode): boolean {
  return accessibility === "public" && !jsDoc?.tags?.some(({ kind }) => kind === "internal");
}

/** Converts the declarations of one file. */
class Converter {
  /** Returns the name of the definition that a name in this file refers to. */
  readonly #qualify: (name: string) => string;

  constructor(qualify: (name: string) => string) {
    this.#qualify = qualify;
  }

  /** Returns the type that the declarations of a name define, and the type of the value that they define. */
  definitions(declarations: readonly DocNode[]): { readonly type?: Definition; readonly value?: Definition } {
    const { kind, def = {} } = declarations[0] ?? {};
    const variables = (def.typeParams ?? []).map((one) => ({
      name: one.name ?? "",
      constraint: this.#type(one.constraint),
      ...one.default && { default: this.#type(one.default) },
    }));
    const asType = (type: Type): Definition => ({ variables, type, isClass: kind === "class" });
    const asValue = (type: Type): Definition => ({ variables: [], type, isClass: true });
    if (kind === "typeAlias") return { type: asType(this.#type(def.tsType)) };
    if (kind === "function") return { value: asValue(this.#function(declarations.map((one) => one.def ?? {}))) };
    if (kind === "variable") {
      const type = this.#type(def.tsType);
      // A release may change the value of a constant.
      return { value: asValue(type.kind === "literal" ? keyword(type.base) : type) };
    }
    const bases = typeof def.extends === "string"
      ? [{ kind: "named", name: this.#qualify(def.extends), parts: [] } as const]
      : (def.extends ?? []).map((base) => this.#type(base));
    const type = asType({ kind: "intersection", parts: [...bases, this.#object(def, false)] });
    return kind === "class" ? { type, value: asValue(this.#object(def, true)) } : { type };
  }

  #type(node: DocNode | undefined): Type {
    if (node === undefined) return keyword("unknown");
    const { kind = "" } = node;
    const value = node.value as DocNode;
    const all = (nodes: unknown): Type[] => (nodes as DocNode[] | undefined ?? []).map((one) => this.#type(one));
    switch (kind) {
      case "keyword":
        return keyword(String(value));
      case "literal":
        return { kind, base: value.kind ?? "", name: JSON.stringify(Reflect.get(value, value.kind ?? "") ?? null) };
      case "parenthesized":
        return this.#type(value);
      case "union":
      case "intersection":
        return { kind, parts: all(value) };
      case "typeLiteral":
        return this.#object(value, false);
      case "fnOrConstructor":
        return this.#function([value]);
      case "typeQuery":
        return { kind: "named", name: `typeof ${this.#qualify(String(value))}`, parts: [] };
      case "typeRef":
        if (value.resolution?.kind === "typeParam") return { kind: "variable", name: value.typeName ?? "" };
        return { kind: "named", name: this.#qualify(value.typeName ?? ""), parts: all(value.typeParams) };
      default:
        return {
          kind: "form",
          name: value?.operator ?? kind,
          parts: all(typesIn(value)),
          ...kind === "mapped" && value.optional === true && { isOptional: true },
        };
    }
  }

  #function(overloads: readonly DocNode[]): Type {
    return { kind: "function", overloads: overloads.map((overload) => this.#signature(overload)) };
  }

  #signature({ typeParams = [], params = [], returnType, tsType }: DocNode): Signature {
    return {
      constraints: typeParams.map(({ constraint }) => this.#type(constraint)),
      variables: typeParams.map(({ name = "" }) => name),
      parameters: params.map(({ kind, optional = false, left, tsType }) => ({
        type: this.#type(tsType ?? left?.tsType),
        isOptional: optional || kind === "assign" || kind === "rest",
      })),
      returns: this.#type(returnType ?? tsType),
    };
  }

  /** Returns the members of an interface or an instance, or with `isStatic`, those of the class itself. */
  #object(node: DocNode, isStatic: boolean): Type {
    const members: Record<string, Slot> = {};
    const own = [...node.properties ?? [], ...node.methods ?? []]
      .filter((one) => isPublic(one) && (one.isStatic ?? false) === isStatic && one.kind !== "setter");
    for (const [name, overloads] of Map.groupBy(own, ({ name = "" }) => name)) {
      const { kind, optional = false, tsType, functionDef, returnType } = overloads[0] ?? {};
      const type = kind === "method"
        ? this.#function(overloads.map((one) => one.functionDef ?? one))
        : this.#type(tsType ?? functionDef?.returnType ?? returnType);
      members[name] = { type, isOptional: optional };
    }
    const unnamed = isStatic ? { new: node.constructors } : { "()": node.callSignatures, "[]": node.indexSignatures };
    for (const [name, signatures] of Object.entries(unnamed)) {
      const overloads = signatures?.filter(isPublic) ?? [];
      if (overloads.length > 0) members[name] = { type: this.#function(overloads), isOptional: false };
    }
    return { kind: "object", members };
  }
}

/** Returns the outermost types within a node, in the order of the output. */
function typesIn(node: unknown): unknown[] {
  if (typeof node !== "object" || node === null) return [];
  return "kind" in node ? [node] : Object.values(node).flatMap(typesIn);
}

/** Returns the API of these modules, which are given by the names of their entry points. */
export async function readModules(modules: Readonly<Record<string, URL>>): Promise<Api> {
  const args = ["doc", "--json", "--no-config", ...Object.values(modules).map(String)];
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
  if (!success) throw new Error(`Cannot run deno doc: ${new TextDecoder().decode(stderr)}`);
  const nodes: Record<string, { symbols: DocSymbol[] }> = JSON.parse(new TextDecoder().decode(stdout)).nodes;
  const fileOf = ({ declarations: [first] }: DocSymbol): string =>
    (first?.kind === "reference" ? Reflect.get(first.def ?? {}, "target") : first?.location).filename;
  const symbols = Object.values(nodes).flatMap((module) => module.symbols)
    .filter(({ declarations: [first] }) => first !== undefined && first.kind !== "reference" && isPublic(first));
  const files = Map.groupBy(symbols, ({ name }) => name);

  // A few names are declared twice. A file means the declaration that is closest to it.
  const qualify = (name: string, from: string): string => {
    const declaring = [...new Set(files.get(name)?.map(fileOf))];
    const shared = declaring.map((file) => [...`${file}\0`].findIndex((letter, at) => letter !== from[at]));
    return name + "'".repeat(Math.max(0, shared.indexOf(Math.max(...shared))));
  };
  const definitions: Record<string, Definition> = {};
  for (const symbol of symbols) {
    const file = fileOf(symbol);
    const { type, value } = new Converter((name) => qualify(name, file)).definitions(symbol.declarations);
    if (type !== undefined) definitions[qualify(symbol.name, file)] = type;
    if (value !== undefined) definitions[`typeof ${qualify(symbol.name, file)}`] = value;
  }
  const exports: Record<string, string> = {};
  for (const [entryPoint, url] of Object.entries(modules)) {
    for (const symbol of nodes[url.href]?.symbols ?? []) {
      if (symbol.declarations[0]?.declarationKind === "private") continue;
      for (const prefix of ["", "typeof "]) {
        const name = prefix + qualify(symbol.name, fileOf(symbol));
        if (name in definitions) exports[`${entryPoint} ${prefix}${symbol.name}`] = name;
      }
    }
  }
  return { exports, definitions };
}

/** Returns the API of all entry points of a checkout. The shell is a program; `names.ts` covers its commands. */
export async function readCheckout(checkout: string): Promise<Api> {
  const manifest: { exports: Record<string, string> } = JSON.parse(await Deno.readTextFile(`${checkout}/deno.json`));
  const modules = Object.entries(manifest.exports).filter(([name]) => !["./shell", "./node"].includes(name))
    .map(([name, path]) => [`@balsa/balsa${name.slice(1)}`, pathToFileURL(`${checkout}/${path}`)]);
  return readModules(Object.fromEntries(modules));
}
