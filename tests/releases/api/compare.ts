/**
 * Finds the changes of an API that break programs.
 *
 * Assignability in the type checker is not enough: it accepts a removed option and a narrowed parameter of a method,
 * and it rejects a class of another release because of its private fields. So types are compared by structure:
 *
 * - Every export, member, parameter, overload and alternative of a union must remain.
 * - What a program passes in must not gain a required member or parameter.
 * - What a program receives must not become optional, or gain another kind of alternative, such as null. New members,
 *   and new literals or objects in a union of such, are additions.
 *
 * Conditional and mapped types are not evaluated, so they must keep their form, or widen to a record.
 *
 * @module
 */
import { alternativesOf, type Api, membersOf, type Signature, type Slot, substitute, type Type } from "./types.ts";

/** Whether programs pass values of a type in, or receive them. The flow of an exported type on its own is unknown. */
type Flow = "in" | "out" | "unknown";

const within = (path: string, problems: readonly string[]): string[] => problems.map((problem) => path + problem);

/** Returns the shortest of the lists, which belongs to the candidate that matches best. */
const fewest = (lists: readonly string[][]): string[] | undefined => lists.toSorted((a, b) => a.length - b.length)[0];

const nameOf = (type: Type): string => "name" in type ? type.name : type.kind;

/** Returns what a program must tell apart before it uses a value. */
const categoryOf = (type: Type): string => type.kind === "literal" ? type.base : nameOf(type);

/** Returns the parameters of `now`. A type parameter that `old` lacks accepts whatever its constraint does. */
function parametersOf(now: Signature, old: Signature): Slot[] {
  const added = (now.variables ?? []).map((name, at) => [name, now.constraints[at]!] as const)
    .slice(old.constraints.length);
  return now.parameters.map((slot) => ({ ...slot, type: substitute(slot.type, new Map(added)) }));
}

/** Returns the definitions through which a type may recur: its own, or the generic ones of a union. */
function definedNamesOf(type: Type, api: Api): string {
  const named = type.kind === "union" ? type.parts.filter((part) => "parts" in part && part.parts.length > 0) : [type];
  return named.filter((part) => part.kind === "named" && part.name in api.definitions).map(nameOf).join("|");
}

class Comparison {
  readonly #released: Api;
  readonly #current: Api;
  readonly #known = new Map<string, string[]>();
  /** The pairs of definitions that are being compared. Recursive types assume that these are compatible. */
  readonly #open = new Set<string>();

  constructor(released: Api, current: Api) {
    this.#released = released;
    this.#current = current;
  }

  types(old: Type, now: Type, flow: Flow): string[] {
    const oldNames = definedNamesOf(old, this.#released);
    if (oldNames === "" || old.kind !== now.kind) return this.#alternatives(old, now, flow);
    const pair = `${old.kind} ${oldNames} ${definedNamesOf(now, this.#current)} ${flow}`;
    if (this.#open.has(pair)) return [];
    this.#open.add(pair);
    const key = JSON.stringify([old, now, flow]);
    const isClass = old.kind === "named" && this.#released.definitions[old.name]?.isClass;
    const problems = this.#known.get(key) ?? this.#alternatives(old, now, isClass ? "out" : flow);
    this.#open.delete(pair);
    this.#known.set(key, problems);
    return problems;
  }

  #alternatives(old: Type, now: Type, flow: Flow): string[] {
    const [before, after] = [alternativesOf(old, this.#released), alternativesOf(now, this.#current)];
    const has = (types: readonly Type[], name: string): boolean => types.some((one) => categoryOf(one) === name);
    if (has(before, "void") || (flow === "out" ? has(before, "unknown") : has(after, "unknown"))) return [];
    // A function of the program may return anything where `void` is expected.
    if (flow === "in" && after.length === 1 && has(after, "void")) return [];
    const lost = before.filter((one) => nameOf(one) !== "never").flatMap((one) =>
      fewest(after.map((other) => this.#single(one, other, flow)).filter((problems) => problems !== null)) ??
        [`: no longer includes ${nameOf(one)}`]
    );
    const gained = flow === "out"
      ? after.filter((one) => one.kind !== "variable" && !has(before, categoryOf(one)))
      : [];
    return [...lost, ...gained.map((one) => `: may now be ${nameOf(one)}`)];
  }

  /** Compares two alternatives. Returns null if they are unrelated. */
  #single(old: Type, now: Type, flow: Flow): string[] | null {
    if (old.kind === "object" && now.kind === "object") return this.#members(old.members, now.members, flow);
    // A type has become a part of an intersection, or an intersection has been widened to its type variable.
    if (now.kind === "object" && `(${nameOf(old)})` in now.members) {
      return this.#members(membersOf(old), now.members, flow);
    }
    const part = old.kind === "object" && now.kind === "variable" ? old.members[`(${now.name})`] : undefined;
    if (part !== undefined && flow !== "out") return [];
    if (
      old.kind === "form" && old.name === "mapped" && now.kind === "named" && now.name === "Record" && flow === "in"
    ) {
      const [keys] = now.parts;
      return keys && nameOf(keys) === "string" ? this.#parts(old.parts.slice(-1), now.parts.slice(1), flow) : null;
    }
    if (old.kind === "function" && now.kind === "function") {
      return old.overloads.flatMap((one) =>
        fewest(now.overloads.map((other) => this.#signatures(one, other, flow))) ?? []
      );
    }
    if (old.kind === "variable" && now.kind === "variable") return [];
    if (old.kind === "literal" && now.kind === "keyword") return old.base === now.name ? [] : null;
    if (now.kind === "form" && now.name === "readonly" && nameOf(old) !== "readonly" && flow !== "out") {
      return this.#parts([old], now.parts, flow);
    }
    if (old.kind !== now.kind || nameOf(old) !== nameOf(now)) return null;
    if (!("parts" in old && "parts" in now)) return [];
    return this.#parts(
      old.parts,
      now.parts,
      ["conditional", "mapped", "keyof", "indexedAccess"].includes(nameOf(old)) ? "unknown" : flow,
    );
  }

  #parts(old: readonly Type[], now: readonly Type[], flow: Flow): string[] {
    return old.flatMap((part, at) => within(`<${at}>`, now[at] ? this.types(part, now[at], flow) : [": was removed"]));
  }

  #members(old: Readonly<Record<string, Slot>>, now: Readonly<Record<string, Slot>>, flow: Flow): string[] {
    const [before, after] = [new Map(Object.entries(old)), new Map(Object.entries(now))];
    return [...new Set([...before.keys(), ...after.keys()])]
      .flatMap((name) => within(`.${name}`, this.#slots(before.get(name), after.get(name), flow)));
  }

  #slots(old: Slot | undefined, now: Slot | undefined, flow: Flow): string[] {
    if (now === undefined) return [": was removed"];
    if (flow === "in" && !now.isOptional && (old?.isOptional ?? true)) return [": is now required"];
    if (old === undefined) return [];
    if (flow === "out" && now.isOptional && !old.isOptional) return [": is now optional"];
    return this.types(old.type, now.type, flow);
  }

  /** A function that a program passes in receives its parameters, and passes its result in. */
  #signatures(old: Signature, now: Signature, flow: Flow): string[] {
    const [parameterFlow, resultFlow]: [Flow, Flow] = flow === "in"
      ? ["out", "in"]
      : flow === "out"
      ? ["in", "out"]
      : [flow, flow];
    const parameters = parametersOf(now, old);
    const positions = Array.from({ length: Math.max(old.parameters.length, now.parameters.length) }, (_, at) => at);
    return [
      ...this.#parts(old.constraints, now.constraints, "unknown"),
      ...positions.flatMap((at) =>
        within(`(parameter ${at + 1})`, this.#slots(old.parameters[at], parameters[at], parameterFlow))
      ),
      ...within("(result)", this.types(old.returns, now.returns, resultFlow)),
    ];
  }
}

/** Returns one line for each change that can break a program that was written for `released`. */
export function breakingChanges(released: Api, current: Api): string[] {
  const comparison = new Comparison(released, current);
  const problems = Object.entries(released.exports).flatMap(([exported, name]) => {
    const currentName = current.exports[exported] ?? "";
    const [old, now] = [released.definitions[name], current.definitions[currentName]];
    if (old === undefined || now === undefined) return [`${exported}: was removed`];
    const parts = old.variables.map(({ name }): Type => ({ kind: "variable", name }));
    const constraints = now.variables.flatMap((variable, at) => {
      const before = old.variables[at];
      const isRequired = variable.default === undefined && (before === undefined || before.default !== undefined);
      const narrowed = before ? comparison.types(before.constraint, variable.constraint, "unknown") : [];
      return within(`<${variable.name}>`, isRequired ? [": is now required"] : narrowed);
    });
    const changes = comparison.types(
      { kind: "named", name, parts },
      { kind: "named", name: currentName, parts },
      "unknown",
    );
    return within(name, [...constraints, ...changes]);
  });
  return [...new Set(problems)];
}
