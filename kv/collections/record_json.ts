/**
 * Turns what a program writes into the JSON of a record.
 *
 * Every update passes the whole record through the schema again, so a schema must leave its own output as it is. What
 * the update's function leaves alone stays as it is stored.
 *
 * @module
 */
import { cannotStore, invalid, storeAttempt } from "./errors.ts";
import type { Handle } from "./handle.ts";
import { classOf, findInstance, isEqual, isSame, type Members, plain } from "./json_values.ts";
import { unfit } from "./requests.ts";
import {
  type Checking,
  describeIssues,
  idToValidate,
  run,
  type Schema,
  typed,
  validate,
  validateRecord,
} from "./schema.ts";
import { withUnconverted, withUnknown } from "./stored_fields.ts";
import { serialize } from "../client/json.ts";
import { withStoredNumbers } from "../client/stored_numbers.ts";
import { ClerkError, type Value } from "../client/mod.ts";
import { maxValueBytes } from "../limits.ts";
import { entriesOf } from "../state/collections/index_keys.ts";
import { labelOf } from "../state/collections/refusals.ts";
import { isRecord } from "../../raft/common/arguments.ts";
import { describeType, textProblem } from "../../raft/common/encoding/fields.ts";
import { quote } from "../../raft/common/encoding/truncate.ts";

/** The record that an update replaces. */
interface Old {
  readonly json: string;
  /** Its member `id`. An imported one may differ from the key's id, which is what programs see. */
  readonly id: unknown;
}

/** Where a record goes. `old` is null for a new one. */
type Target = { readonly handle: Handle; readonly id: string; readonly old: Old | null };

/** Returns the JSON to store for a new record. It is a promise only if the schema is async; otherwise errors are thrown. */
export function jsonToInsert(handle: Handle, id: string, given: unknown): string | Promise<string> {
  const target = { handle, id, old: null };
  if (handle.schema === typed()) return finalJson(target, membersOf(id, given));
  return run(checkedJson(target, fieldsOf(id, given), { given: {}, output: null }));
}

/**
 * Like {@link jsonToInsert}, for what `change` returns. `change` gets the stored record with the schema's defaults, or as
 * it is if the schema rejects it, so that an update can repair it.
 */
export function jsonToUpdate<Doc>(
  handle: Handle,
  id: string,
  stored: Value,
  change: (old: Doc) => unknown,
): string | Promise<string> {
  const doc = handle.parseAsStored(id, stored);
  const json = stored as string;
  const target = { handle, id, old: { json, id: doc.id } };
  const changed = (old: unknown): Members => fieldsOf(id, change(Object.assign(old as Members, { id }) as Doc));
  if (handle.schema === typed()) return finalJson(target, changed(doc));
  return run(function* (): Checking<string> {
    const output = yield* outputFor(handle.schema, id, withoutId(doc));
    // Each gets its own copy, since the schema and `change` may edit in place.
    const copy = (): Members => withDefaults(JSON.parse(json), output) as Members;
    return yield* checkedJson(target, changed(copy()), { given: withoutId(copy()), output });
  }());
}

function withoutId(record: unknown): Members {
  const { id: _, ...fields } = Object(plain(record));
  return fields;
}

function fieldsOf(id: string, given: unknown): Members {
  const { id: _, ...fields } = membersOf(id, given);
  return fields;
}

/** Checks what a program has given for a record. It makes no copy. */
function membersOf(id: string, given: unknown): Members {
  if (given instanceof Promise) {
    // The caller never gets this promise, so its rejection would end the process.
    given.catch(() => {});
    throw cannotStore("give an object, and not a promise; the function of update() or migrate() cannot be async");
  }
  if (!isRecord(given)) {
    const type = classOf(given);
    throw cannotStore(
      `it is ${type === null ? describeType(given) : `an instance of ${type}`}; give an object of fields`,
    );
  }
  const members = Object(plain(given));
  if ((members.id ?? id) !== id) throw cannotStore("its id cannot change; insert a new one, and delete this one");
  return members;
}

const isScalar = (value: unknown): boolean =>
  typeof value === "string" || typeof value === "boolean" || value === null || Number.isFinite(value);

/** Returns the JSON to store for fields that the schema has accepted. */
function finalJson({ handle, id, old }: Target, fields: Members): string {
  // The id comes first, and `fields` may have an empty one.
  const record: Members = { id, ...fields };
  record.id = old?.id === undefined ? id : old.id;
  let json: string;
  try {
    // The checks of `serialize` take longer than the conversion.
    json = Object.values(record).every(isScalar) ? JSON.stringify(record) : serialize(record, storeAttempt);
    if (old !== null) json = withStoredNumbers(json, old.json, storeAttempt);
  } catch (error) {
    throw error instanceof ClerkError ? invalid(error.message, { cause: error }) : error;
  }
  const problem = textProblem(json, { name: "its JSON", min: 0, max: maxValueBytes });
  if (problem !== null) throw cannotStore(problem);
  checkFit(handle, id, record, json);
  return json;
}

/** The store checks the indexes that it has. It may still lack one that was added to an existing collection. */
function checkFit({ unsynced }: Handle, id: string, record: Members, json: string): void {
  if (entriesOf(unsynced, id, record).length === unsynced.length) return;
  // A Date or an undefined field fits only as JSON.
  const index = unsynced[entriesOf(unsynced, id, JSON.parse(json)).length];
  if (index !== undefined) throw unfit(id, labelOf(index));
}

/** `old` has the fields that an update's function was given, and what the schema makes of them, or null. */
function* checkedJson(
  target: Target,
  given: Members,
  old: { given: Members; output: Members | null },
): Checking<string> {
  const { handle: { schema }, id } = target;
  const { verdict, checkedId } = yield* validateRecord(schema, id, given);
  const { issues } = verdict;
  if (issues) throw cannotStore(describeIssues(issues), { issues });

  const output = withoutId(verdict.value);
  const unconverted = old.output === null ? output : withUnconverted({ given, output }, old);
  function* attempt(fields: unknown): Checking<{ json: string; problem: string | null }> {
    const json = finalJson(target, withUnknown(fields, given, old.given) as Members);
    return { json, problem: yield* instabilityOf(schema, checkedId, json, output) };
  }
  let { json, problem } = yield* attempt(unconverted);
  // Old and new elements do not combine if the schema sorts their array.
  if (problem !== null && unconverted !== output) ({ json, problem } = yield* attempt(output));
  if (problem === null) return json;
  throw cannotStore(
    `${problem}. A schema must accept its own output as JSON, unchanged; convert such values before the call, and ` +
      "store times as numbers or strings",
  );
}

/** Returns why the schema does not give `output` again for the stored JSON, as plain data; null if it does. */
function* instabilityOf(schema: Schema, id: string | null, json: string, output: Members): Checking<string | null> {
  const again = yield* validate(schema, id, withoutId(JSON.parse(json)));
  if (again.issues) return `at each update, the schema would reject it (${describeIssues(again.issues)})`;
  const instance = findInstance(again.value);
  if (instance !== null) {
    const part = instance.path.length === 0 ? "it" : quote(instance.path.join("."));
    return `the schema makes ${part} an instance of ${instance.type}, but a read returns only JSON`;
  }
  const next = withoutId(again.value);
  if (isEqual(output, next)) return null;
  const changed = Object.keys({ ...output, ...next }).find((name) => !isSame(output[name], next[name]));
  return changed === undefined ? null : `at each update, the schema would change ${quote(changed)} again`;
}

/** Returns what the schema makes of a stored record, or null if it rejects it. */
function* outputFor(schema: Schema, id: string, fields: Members): Checking<Members | null> {
  try {
    let verdict = yield* validate(schema, idToValidate(schema, id), fields);
    if (verdict.issues) verdict = yield* validate(schema, null, fields);
    return verdict.issues ? null : withoutId(verdict.value);
  } catch {
    return null; // a transform may throw on a record that predates it
  }
}

/** Adds to parsed JSON the fields that only the schema's output has, at any depth. */
function withDefaults(stored: unknown, checked: unknown): unknown {
  const output = plain(checked);
  if (Array.isArray(stored) && Array.isArray(output) && stored.length === output.length) {
    for (const [at, item] of stored.entries()) withDefaults(item, output[at]);
  } else if (isRecord(stored) && isRecord(output)) {
    for (const [name, value] of Object.entries(output)) {
      if (Object.hasOwn(stored, name)) withDefaults(stored[name], value);
      else if (value !== undefined && name !== "__proto__") stored[name] = structuredClone(value);
    }
  }
  return stored;
}
