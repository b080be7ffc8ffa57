/**
 * Tells the header of a table from a row of data, by its words.
 *
 * @module
 */
import { amountOf } from "./totals.ts";

/** The names of a column of keys. The first pattern that a header matches decides. */
export const keyNames = [/^keys?$/, /^(?:(?:key ?)?name|id|setting|property|parameter|variable|option|field)$/];

/** The names of a column of values. */
export const valueName = /^val(?:ues?)?$/;

/** Normalizes the name of a column. */
export function nameOf(cell: string): string {
  return cell.trim().toLowerCase();
}

/** Returns whether a field's name is a spelling of "id", such as that of MongoDB. */
export function isIdName(name: string): boolean {
  return /^\s*_?id\s*$/i.test(name);
}

/** Words with which the names of columns often end. */
const columnWord = new RegExp(
  "(?:^|[ _-])(?:key|name|id|item|product|code|sku|word|term|user|email|title|label|setting|value|price|amount|count|" +
    "total|description|text|translation|city|country|url|date|status|type|data|col(?:umn)? ?\\d)s?$",
  "i",
);

/** Words, which after a capital may have punctuation, as in `Price/kg` and `Art. no.` */
const isLabel = (cell: string): boolean =>
  /^(?:\p{L}[\p{L}\p{M}\p{Sc} _()%-]*|\p{Lu}[\p{L}\p{M}\p{Sc} _()%/.:#&'?[\]-]*)$/u.test(cell);
const isCapitalized = (cell: string): boolean => /^[\p{Lu}\p{Lo}]/u.test(cell);
/** An amount, a date or a time. */
export const isNumeric = (cell: string): boolean =>
  !Number.isNaN(amountOf(cell)) || /^[(+-]?\d[\d\s.,:/)eTZ+-]*$/.test(cell);

/**
 * Returns whether the first of some rows may name their columns, so that importing it would be a guess. `isSorted` says
 * that it has its place in the order of `scan`, which outweighs the weakest sign.
 */
export function mayBeHeader(rows: readonly (readonly [key: string, value: string])[], isSorted: boolean): boolean {
  const [first = ["", ""], ...others] = rows;
  if (first.every((cell) => columnWord.test(cell))) return true;
  // Text above a column of numbers. With capitals, it is enough that most are numbers.
  const values = others.map(([, value]) => value).filter((value) => /[\p{L}\d]/u.test(value));
  const numbers = values.filter(isNumeric).length;
  const isAboveNumbers = first.every(isCapitalized)
    ? numbers > values.length / 2
    : numbers >= Math.max(2, values.length);
  if (isAboveNumbers && /\p{L}/u.test(first[1]) && !isNumeric(first[1]) && isLabel(first[0])) return true;
  if (!first.every(isLabel)) return false;
  const hasOwnCase = first.every(isCapitalized) && others.length > 0 && !others.some(([key]) => isCapitalized(key));
  const hasOneCase = isCapitalized(first[0]) === isCapitalized(first[1]);
  const standsOut = (column: 0 | 1): boolean => others.length >= 2 && !others.some((row) => isLabel(row[column]));
  return hasOwnCase || standsOut(0) || standsOut(1) ||
    (!isSorted && hasOneCase && first.some((cell) => columnWord.test(cell)));
}
