/**
 * Tells the header of a table from a row of data, by its words.
 *
 * @module
 */

/** The names of a column of keys. The first pattern that a header matches decides. */
export const keyNames = [/^keys?$/, /^(?:(?:key ?)?name|id|setting|property|parameter|variable|option|field)$/];

/** The names of a column of values. */
export const valueName = /^val(?:ues?)?$/;

/** Normalizes the name of a column. */
export function nameOf(cell: string): string {
  return cell.trim().toLowerCase();
}

/** Words with which the names of columns often end. */
const columnWord = new RegExp(
  "(?:^|[ _-])(?:key|name|id|item|product|code|sku|word|term|user|email|title|label|setting|value|price|amount|count|" +
    "total|description|text|translation|city|country|url|date|status|type|data|col(?:umn)? ?\\d)s?$",
  "i",
);

const isWords = (cell: string): boolean => /^\p{L}[\p{L}\p{M}\p{Sc} _()%-]*$/u.test(cell);
const isCapitalized = (cell: string): boolean => /^\p{Lu}/u.test(cell);

/**
 * Returns whether the first of some rows may name their columns, so that importing it would be a guess. `isSorted` says
 * that it has its place in the order of `scan`, which outweighs the weak signs.
 */
export function mayBeHeader(rows: readonly (readonly [key: string, value: string])[], isSorted: boolean): boolean {
  const [first = ["", ""], ...others] = rows;
  if (first.every((cell) => columnWord.test(cell))) return true;
  if (!first.every(isWords)) return false;
  const hasOwnCase = first.every(isCapitalized) && others.length > 0 && !others.some(([key]) => isCapitalized(key));
  if (hasOwnCase) return true;
  if (isSorted) return false;
  const hasOneCase = isCapitalized(first[0]) === isCapitalized(first[1]);
  const standsOut = (column: 0 | 1): boolean => others.length >= 2 && !others.some((row) => isWords(row[column]));
  return (hasOneCase && first.some((cell) => columnWord.test(cell))) || standsOut(0) || standsOut(1);
}
