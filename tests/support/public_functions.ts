/**
 * Lists the public functions that have parameters, from the output of `deno doc`.
 *
 * @module
 */
const root = new URL("../../", import.meta.url);

interface Member {
  readonly name: string;
  readonly kind?: string;
  readonly accessibility?: string;
  readonly jsDoc?: { readonly tags?: readonly { readonly kind: string }[] };
  readonly params?: readonly unknown[];
  readonly functionDef?: { readonly params?: readonly unknown[] };
}

/** A function, class or interface. */
interface Definition {
  readonly params?: readonly unknown[];
  readonly constructors?: readonly Member[];
  readonly methods?: readonly Member[];
  /** The base class, or the base interfaces. */
  readonly extends?: string | readonly { readonly value?: { readonly typeName?: string } }[];
}

interface DocSymbol {
  readonly name: string;
  readonly declarations: readonly { readonly def?: Definition }[];
}

function isListed({ kind, accessibility = "public", jsDoc, params, functionDef }: Member): boolean {
  const isPublic = accessibility === "public" && !jsDoc?.tags?.some((tag) => tag.kind === "internal");
  return isPublic && kind !== "setter" && (params ?? functionDef?.params ?? []).length > 0;
}

/**
 * Returns names such as "connect", "new Clerk" and "Clerk.put", inherited methods included. `owners` names the
 * functions, classes and interfaces to list. `modules` must declare them and their bases.
 */
export async function publicFunctions(modules: readonly string[], owners: readonly string[]): Promise<string[]> {
  const args = ["doc", "--json", ...modules];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args, cwd: root, stderr: "inherit" }).output();
  const nodes: Record<string, { symbols: DocSymbol[] }> = JSON.parse(new TextDecoder().decode(stdout)).nodes;
  const symbols = Map.groupBy(Object.values(nodes).flatMap((node) => node.symbols), ({ name }) => name);
  const definitionsOf = (name: string): Definition[] =>
    (symbols.get(name) ?? []).flatMap(({ declarations }) => declarations.flatMap(({ def }) => def ?? []));
  const methodsOf = ({ methods = [], extends: bases = [] }: Definition): Member[] => {
    const names = typeof bases === "string" ? [bases] : bases.map(({ value }) => value?.typeName ?? "");
    return [...methods, ...names.flatMap(definitionsOf).flatMap(methodsOf)];
  };
  const names = owners.flatMap((owner) =>
    definitionsOf(owner).flatMap((definition) => [
      ...definition.params?.length ? [owner] : [],
      ...definition.constructors?.some(isListed) ? [`new ${owner}`] : [],
      ...methodsOf(definition).filter(isListed).map(({ name }) => `${owner}.${name}`),
    ])
  );
  return [...new Set(names)];
}
