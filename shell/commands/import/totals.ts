/**
 * Tells a row with the total of a table from a row of data, by its sum and its label.
 *
 * @module
 */

const label =
  /^(?:(?:grand |sub-?)?tota+le?s?|sum(?:me|ma|a)?|somme|soma|(?:ins)?gesamt\p{L}*|итого|合計|合计)\s*:?$/iu;

/** Returns the number in a cell such as `-3`, `1.234,50 €` or `$1,200`; NaN if it holds anything else. */
export function amountOf(cell: string): number {
  const [, sign, whole, fraction = ""] =
    /^(?:\p{Sc}\s?)?([+-]?)\p{Sc}?([1-9]\d{0,2}(?:[.,'\s]\d{3})+|\d+)(?:[.,](\d+))?\s?(?:[\p{Sc}%]|\p{L}{1,3})?$/u
      .exec(cell.trim()) ?? [];
  return whole === undefined ? NaN : Number(`${sign}${whole.replace(/\D/g, "")}.${fraction}`);
}

/** Returns whether a cell is the caption of a total, such as "Total:". */
export function isCaption(cell: string): boolean {
  return label.test(cell.trim()) && !/^\s*\p{Ll}/u.test(cell);
}

/** Adds up the values of a table. */
export class Totals {
  #sum = 0;
  #addends = 0;

  /** Adds a row. Returns where it may be the total of the rows above: as the last row, anywhere, or nowhere (null). */
  add(key: string, value: string): "last" | "anywhere" | null {
    const amount = /^-?\d+(?:\.\d+)?$/.test(value) ? Number(value) : amountOf(value);
    const isSum = this.#addends > 0 && Math.abs(amount - this.#sum) <= Math.abs(amount) * 1e-12;
    const hasLabel = this.#addends > 0 && label.test(key.trim());
    // With a capital, a total may also be rounded, a formula, or that of another column.
    const hasCaption = hasLabel && isCaption(key);
    // Without a label, 1 + 2 = 3 is a coincidence. So is 10 + 15 = 25, unless the key may be a caption in any language.
    const digits = isSum ? value.replace(/[^1-9]/g, "").length : 0;
    const standsOut = isSum && (digits > 2 || !/^\s*\p{Ll}|\d/u.test(key) || /total|sum|\ball\b/i.test(key));
    const isTotal = (isSum && hasLabel) || (standsOut && this.#addends > (digits > 1 ? 1 : 2));
    if (isTotal && hasCaption) return "anywhere";
    if (amount) {
      this.#sum += amount;
      this.#addends++;
    }
    return isTotal || hasCaption || (hasLabel && value === "") ? "last" : null;
  }
}
