import { type ArgumentDefinition, type OptionDefinition, propertyOf } from "./definition.ts";
import { ValidationError } from "./errors.ts";
import type { Occurrence } from "./tokenize.ts";

/** Converts `text` to the defined type. `subject` names the option or argument in the error message. */
function parseValue(text: string, { type }: ArgumentDefinition, subject: string): string | number {
  if (type !== "integer") return text;
  if (Number.isInteger(Number(text))) return Number(text);
  throw new ValidationError(`${subject} must be of type "${type}", but got "${text}".`);
}

/**
 * Returns the value of one occurrence of an option. Returns `undefined` if the value is empty and the option is not
 * required.
 */
function valueOf({ option, text }: Occurrence): unknown {
  if (!option.argument || text === undefined) return true;
  if (text === "" && !option.required) return undefined;
  return parseValue(text, option.argument, `Option "--${option.name}"`);
}

/** Validates the options and returns their values, including defaults, keyed by property name. */
export function optionValues(occurrences: Occurrence[], options: OptionDefinition[]): Record<string, unknown> {
  const values = new Map<string, unknown>();
  for (const occurrence of occurrences) {
    const { option } = occurrence;
    const previous = values.get(propertyOf(option));
    if (previous !== undefined && !option.collect) {
      throw new ValidationError(`Option "--${option.name}" can only occur once, but was found several times.`);
    }
    const value = valueOf(occurrence);
    if (value !== undefined) values.set(propertyOf(option), option.collect ? [previous ?? [], value].flat() : value);
  }
  const standalone = occurrences.find(({ option }) => option.standalone)?.option;
  if (standalone !== undefined && values.size > 1) {
    throw new ValidationError(`Option "--${standalone.name}" cannot be combined with other options.`);
  }
  for (const option of options) {
    if (values.has(propertyOf(option))) continue;
    if (option.default !== undefined) values.set(propertyOf(option), option.default);
    else if (option.required && !standalone) throw new ValidationError(`Missing required option "--${option.name}".`);
  }
  return Object.fromEntries(values);
}

/** Returns the values of a command's arguments, and any surplus words. */
export function argumentValues(
  words: string[],
  definitions: ArgumentDefinition[],
): { values: unknown[]; surplus: string[] } {
  const last = definitions.at(-1);
  const capacity = last?.variadic ? words.length : definitions.length;
  const values = words.slice(0, capacity).map((word, index) => {
    const definition = definitions[index] ?? last;
    if (!definition || (definition.optional && word === "")) return undefined;
    return parseValue(word, definition, `Argument "${definition.name}"`);
  });
  return { values, surplus: words.slice(capacity) };
}
