/**
 * A model of the public API at the level of types, which can be stored and compared between releases.
 *
 * @module
 */

/** A property, method or parameter. */
export interface Slot {
  readonly type: Type;
  readonly isOptional: boolean;
}

export interface Signature {
  /** The constraints of the type parameters. */
  readonly constraints: readonly Type[];
  /** Their names. Recordings up to 0.12.0 lack them. */
  readonly variables?: readonly string[];
  readonly parameters: readonly Slot[];
  readonly returns: Type;
}

export type Type =
  | { readonly kind: "keyword" | "variable"; readonly name: string }
  /** `base` is the keyword that includes the literal. */
  | { readonly kind: "literal"; readonly name: string; readonly base: string }
  /** A type of {@link Api.definitions}, or a built-in one. */
  | { readonly kind: "named"; readonly name: string; readonly parts: readonly Type[] }
  /** Any other syntax, such as an array or a conditional type. It is compared part by part. */
  | { readonly kind: "form"; readonly name: string; readonly parts: readonly Type[]; readonly isOptional?: true }
  | { readonly kind: "union" | "intersection"; readonly parts: readonly Type[] }
  | { readonly kind: "object"; readonly members: Readonly<Record<string, Slot>> }
  | { readonly kind: "function"; readonly overloads: readonly Signature[] };

export interface Definition {
  readonly variables: readonly { readonly name: string; readonly constraint: Type; readonly default?: Type }[];
  readonly type: Type;
  /** Programs receive the instances of a class, and never build them from their members. */
  readonly isClass: boolean;
}

export interface Api {
  /** The name of the definition of each export, by `ENTRY_POINT NAME`. A value `x` is defined as `typeof x`. */
  readonly exports: Readonly<Record<string, string>>;
  readonly definitions: Readonly<Record<string, Definition>>;
}

export const keyword = (name: string): Type => ({ kind: "keyword", name });

export function substitute(type: Type, values: ReadonlyMap<string, Type>): Type {
  if (values.size === 0) return type;
  return JSON.parse(JSON.stringify(type), (_, part) => part?.kind === "variable" && values.get(part.name) || part);
}

/** Returns the alternatives of a type, with aliases, inheritance and utility types such as `Pick` resolved. */
export function alternativesOf(type: Type, api: Api): Type[] {
  const resolve = (part: Type): Type[] => alternativesOf(part, api);
  switch (type.kind) {
    case "union":
      return type.parts.flatMap(resolve);
    case "intersection":
      return type.parts.map(resolve).reduce((all, next) => all.flatMap((left) => next.map((one) => merge(left, one))));
    case "named": {
      const definition = api.definitions[type.name];
      if (definition === undefined) return applyUtility(type.name, type.parts, api) ?? [type];
      const values = definition.variables.map((one, at) =>
        [one.name, type.parts[at] ?? one.default ?? one.constraint] as const
      );
      return resolve(substitute(definition.type, new Map(values)));
    }
    case "form": {
      const branch = branchTakenBy(type);
      if (branch !== null) return resolve(branch);
      const [object, key] = type.parts;
      if (type.name !== "indexedAccess" || object?.kind !== "object" || key?.kind !== "literal") return [type];
      const member = object.members[JSON.parse(key.name)];
      return member === undefined ? [type] : resolve(member.type);
    }
    case "keyword":
      if (type.name === "boolean") return ["true", "false"].map((name) => ({ kind: "literal", name, base: "boolean" }));
      return [type];
    default:
      return [type];
  }
}

/** Returns the branch that `Known extends unknown` or `[Known] extends [never]` takes, and null for any other type. */
function branchTakenBy({ name, parts }: Extract<Type, { kind: "form" }>): Type | null {
  if (name !== "conditional") return null;
  const [checked, bound, then = null, otherwise = null] = parts;
  if (checked?.kind === "named" && isKeyword(bound, "unknown")) return then;
  if (onlyElementOf(checked)?.kind === "named" && isKeyword(onlyElementOf(bound), "never")) return otherwise;
  return null;
}

function isKeyword(type: Type | undefined, name: string): boolean {
  return type?.kind === "keyword" && type.name === name;
}

function onlyElementOf(type: Type | undefined): Type | undefined {
  const isSingleton = type?.kind === "form" && type.name === "tuple" && type.parts.length === 1;
  return isSingleton ? type.parts[0] : undefined;
}

/** Returns what a type adds to an intersection. `ThisType` and a mapped type with `?` require nothing. */
export function membersOf(type: Type): Readonly<Record<string, Slot>> {
  if (type.kind === "object") return type.members;
  const name = "name" in type ? type.name : type.kind;
  return { [`(${name})`]: { type, isOptional: name === "ThisType" || "isOptional" in type } };
}

/** Intersects two types. The members of `right` override those of `left`, and a built-in base becomes a member. */
function merge(left: Type, right: Type): Type {
  return { kind: "object", members: { ...membersOf(left), ...membersOf(right) } };
}

function applyUtility(name: string, [subject, keys]: readonly Type[], api: Api): Type[] | null {
  const isRecord = subject?.kind === "named" && subject.name === "Record";
  if (subject && (name === "NoInfer" || (name === "Readonly" && isRecord))) return alternativesOf(subject, api);
  if (subject === undefined || !["Pick", "Omit", "Partial", "Required", "Readonly"].includes(name)) return null;
  const objects = alternativesOf(subject, api);
  if (!objects.every((one) => one.kind === "object")) return null;
  const listed = (keys ? alternativesOf(keys, api) : []).map((key) => key.kind === "literal" && JSON.parse(key.name));
  return objects.map(({ members }) => ({
    kind: "object",
    members: Object.fromEntries(
      Object.entries(members)
        .filter(([key]) => listed.includes(key) === (name === "Pick"))
        .map((
          [key, slot],
        ) => [key, { ...slot, isOptional: name === "Partial" || (slot.isOptional && name !== "Required") }]),
    ),
  }));
}
