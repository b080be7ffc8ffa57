/**
 * Lists the public functions that take options, from the output of `deno doc`.
 *
 * @module
 */
import { configFlags } from "./deno_config.ts";

const root = new URL("../../", import.meta.url);

interface Parameter {
  readonly name?: string;
  readonly tsType?: { readonly repr?: string };
  /** The parameter itself, if it has a default. */
  readonly left?: Parameter;
}

interface Member {
  readonly name: string;
  readonly kind?: string;
  readonly accessibility?: string;
  readonly jsDoc?: { readonly tags?: readonly { readonly kind: string }[] };
  readonly params?: readonly Parameter[];
  readonly functionDef?: { readonly params?: readonly Parameter[] };
}

/** A function, class or interface. */
interface Definition {
  readonly params?: readonly Parameter[];
  readonly constructors?: readonly Member[];
  readonly methods?: readonly Member[];
  /** The base class, or the base interfaces. */
  readonly extends?: string | readonly { readonly value?: { readonly typeName?: string } }[];
}

interface DocSymbol {
  readonly name: string;
  readonly declarations: readonly { readonly def?: Definition }[];
}

function isOptions({ name = "", tsType, left }: Parameter): boolean {
  if (left !== undefined && isOptions(left)) return true;
  return /options$|^profile$/i.test(name) || /(?:Options|Writes|Test|Fault|Description)$/.test(tsType?.repr ?? "");
}

function isListed({ kind, accessibility = "public", jsDoc, params, functionDef }: Member): boolean {
  const isPublic = accessibility === "public" && !jsDoc?.tags?.some((tag) => tag.kind === "internal");
  return isPublic && kind !== "setter" && (params ?? functionDef?.params ?? []).some(isOptions);
}

/**
 * Returns names such as "connect", "new Clerk" and "Clerk.put", for all that `modules` export, inherited methods included.
 */
export async function functionsWithOptions(modules: readonly string[]): Promise<string[]> {
  const args = ["doc", "--json", ...await configFlags(), ...modules];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args, cwd: root, stderr: "inherit" }).output();
  const nodes: Record<string, { symbols: DocSymbol[] }> = JSON.parse(new TextDecoder().decode(stdout)).nodes;
  const symbols = Map.groupBy(Object.values(nodes).flatMap((node) => node.symbols), ({ name }) => name);
  const definitionsOf = (name: string): Definition[] =>
    (symbols.get(name) ?? []).flatMap(({ declarations }) => declarations.flatMap(({ def }) => def ?? []));
  const methodsOf = ({ methods = [], extends: bases = [] }: Definition): Member[] => {
    const names = typeof bases === "string" ? [bases] : bases.map(({ value }) => value?.typeName ?? "");
    return [...methods, ...names.flatMap(definitionsOf).flatMap(methodsOf)];
  };
  const names = [...symbols.keys()].flatMap((owner) =>
    definitionsOf(owner).flatMap((definition) => [
      ...definition.params?.some(isOptions) ? [owner] : [],
      ...definition.constructors?.some(isListed) ? [`new ${owner}`] : [],
      ...methodsOf(definition).filter(isListed).map(({ name }) => `${owner}.${name}`),
    ])
  );
  return [...new Set(names)];
}
