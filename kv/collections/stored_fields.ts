/**
 * Undoes what a schema does to the fields that an update has left alone. It may strip those of a newer program, or
 * convert a value that predates it.
 *
 * `given` is what the update's function has returned, and `output` what the schema has made of that.
 *
 * @module
 */
import { cannotStore } from "./errors.ts";
import { isEqual, isSame, own, plain, sortedJson } from "./json_values.ts";
import { isRecord } from "../../raft/common/arguments.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/** A part of a record, before and after the schema. */
export interface Validated {
  readonly given: unknown;
  readonly output: unknown;
}

/**
 * Returns `next.output` with the old value of each field that the function has left alone. A field that the schema
 * derives from a changed one keeps its new value. The result is `next.output` itself if nothing had to be undone.
 */
export function withUnconverted(next: Validated, old: Validated): unknown {
  const { given, output } = next;
  if (isEqual(old.output, old.given) || isEqual(output, given)) return output;
  const parts = [given, output, old.given, old.output];
  const undo = (name: string, oldName: string): unknown => withUnconverted(partOf(next, name), partOf(old, oldName));

  if (parts.every(isRecord)) {
    const fields = Object.keys(output as object).map((name) => [name, undo(name, name)] as const);
    return fields.every(([name, value]) => value === own(output, name)) ? output : Object.fromEntries(fields);
  }
  if (hasSameLengths(next) && hasSameLengths(old)) {
    // Elements may have moved.
    const positions = new Map(old.given.map((item, at) => [sortedJson(item), at]));
    const items = next.given.map((item, at) => undo(`${at}`, `${positions.get(sortedJson(item)) ?? at}`));
    return items.every((item, at) => item === next.output[at]) ? output : items;
  }
  return isSame(given, old.given) && isSame(output, old.output) ? given : output;
}

const partOf = ({ given, output }: Validated, name: string): Validated => (
  { given: own(given, name), output: own(output, name) }
);

const hasSameLengths = (part: Validated): part is Record<keyof Validated, unknown[]> =>
  Array.isArray(part.given) && Array.isArray(part.output) && part.given.length === part.output.length;

/** Adds the fields that the schema has stripped from `given`, with their stored values: new ones would be unchecked. */
export function withUnknown(output: unknown, given: unknown, stored: unknown): unknown {
  if (isEqual(output, given)) return output;
  if (Array.isArray(output) && Array.isArray(given) && Array.isArray(stored)) {
    return elementsWithUnknown(output, given, stored);
  }
  if (!isRecord(stored)) return output;
  const checked = plain(output);
  const fields = plain(given);
  if (!isRecord(checked) || !isRecord(fields)) return output;
  const known = Object.keys(checked).map((name) => [name, withUnknown(checked[name], fields[name], own(stored, name))]);
  const isStripped = (name: string): boolean => own(fields, name) !== undefined && !Object.hasOwn(checked, name);
  return Object.fromEntries([...known, ...Object.entries(stored).filter(([name]) => isStripped(name))]);
}

/**
 * Elements may have moved. An unchanged one is recognized by its value. An edited one is recognized by its unknown
 * fields, which must be those of a stored element that no other has claimed.
 */
function elementsWithUnknown(output: unknown[], given: unknown[], stored: unknown[]): unknown[] {
  const stripped = given.map((item, at) => strippedOf(output[at] ?? output.at(-1), item));
  if (stripped.every((fields) => fields.length === 0)) return output;
  const storedJson = new Set(stored.map(sortedJson));
  const givenJson = new Set(given.map(sortedJson));
  const edited = new EditedElements(stored.filter((item) => !givenJson.has(sortedJson(item))), stripped.flat());

  const merged = [...output];
  for (const [at, item] of given.entries()) {
    const isUnchanged = storedJson.has(sortedJson(item));
    const fields = stripped[at]!.filter((field) => isUnchanged || edited.hasPathOf(field));
    if (fields.length === 0) continue;
    const old = isUnchanged ? item : edited.claim(fields);
    // The schema itself may sort or filter the array.
    const isInPlace = output.length === given.length && (given.length === 1 || agrees(output[at], item));
    if (old === undefined || !isInPlace) {
      throw cannotStore(
        `the schema does not know ${quote(fields[0]!.path.join("."))} in the elements of an array, and cannot tell ` +
          "to which element it belongs after this update; add that field to the schema",
      );
    }
    merged[at] = withUnknown(output[at], item, old);
  }
  return merged;
}

/** A value in a record. Its path has no positions in arrays. */
type Field = { readonly path: string[]; readonly value: unknown };

const pathKeyOf = ({ path }: Field): string => JSON.stringify(path);
const keyOf = (field: Field): string => pathKeyOf(field) + sortedJson(field.value);

type Candidate = { readonly element: unknown; readonly keys: ReadonlySet<string>; isClaimed: boolean };

/** The stored elements that an update has edited or removed, indexed by their unknown fields. */
class EditedElements {
  readonly #paths = new Set<string>();
  /** By {@link keyOf}. The first element comes last, so that a claim can drop it cheaply. */
  readonly #candidates = new Map<string, Candidate[]>();

  constructor(elements: readonly unknown[], unknownFields: readonly Field[]) {
    const unknownPaths = new Set(unknownFields.map(pathKeyOf));
    for (const element of elements.toReversed()) {
      const fields = fieldsOf(element).filter((field) => unknownPaths.has(pathKeyOf(field)));
      for (const field of fields) this.#paths.add(pathKeyOf(field));
      const candidate = { element, keys: new Set(fields.map(keyOf)), isClaimed: false };
      for (const key of candidate.keys) {
        if (!this.#candidates.has(key)) this.#candidates.set(key, []);
        this.#candidates.get(key)?.push(candidate);
      }
    }
  }

  hasPathOf(field: Field): boolean {
    return this.#paths.has(pathKeyOf(field));
  }

  /** Returns the first unclaimed element that has all these fields. Only those with the rarest one are searched. */
  claim(fields: readonly Field[]): unknown {
    const keys = fields.map(keyOf);
    const rarest = keys.map((key) => this.#candidates.get(key) ?? [])
      .reduce((one, other) => other.length < one.length ? other : one);
    while (rarest.at(-1)?.isClaimed) rarest.pop();
    const found = rarest.findLast((one) => !one.isClaimed && keys.every((key) => one.keys.has(key)));
    if (found !== undefined) found.isClaimed = true;
    return found?.element;
  }
}

/** Returns the members of all objects within a value. */
function fieldsOf(holder: unknown, path: string[] = []): Field[] {
  if (Array.isArray(holder)) return holder.flatMap((item) => fieldsOf(item, path));
  if (!isRecord(holder)) return [];
  return Object.entries(holder).flatMap(([name, value]) => {
    const field = { path: [...path, name], value };
    return [field, ...fieldsOf(value, field.path)];
  });
}

function strippedOf(output: unknown, given: unknown, path: string[] = []): Field[] {
  if (Array.isArray(output) && Array.isArray(given)) {
    return given.flatMap((item, at) => strippedOf(output[at] ?? output.at(-1), item, path));
  }
  const checked = plain(output);
  if (!isRecord(checked) || !isRecord(given)) return [];
  return Object.entries(given).flatMap(([name, value]) => {
    if (Object.hasOwn(checked, name)) return strippedOf(checked[name], value, [...path, name]);
    return value === undefined ? [] : [{ path: [...path, name], value }];
  });
}

/** Whether the fields that both have are equal. */
function agrees(output: unknown, given: unknown): boolean {
  if (output === undefined || given === undefined) return true;
  const fields = plain(given);
  if (typeof fields !== "object" || fields === null) return isSame(output, given);
  return Object.entries(fields).every(([name, value]) => agrees(own(plain(output), name), value));
}
