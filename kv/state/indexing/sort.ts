/**
 * Sorts the entries that a command adds to an index. Comparing strings in a callback is slow, and the runtime sorts
 * numbers natively. So the first characters in which keys can differ become a number, and only ties compare strings.
 *
 * @module
 */

interface Keyed {
  readonly key: string;
}

/** Fewer items are sorted directly. */
const minItems = 64;

/** Each character is a digit. The greatest stands for all characters from there on, and so ends the number. */
const radix = 128;

const byKey = (left: Keyed, right: Keyed): number => left.key < right.key ? -1 : Number(left.key !== right.key);

/** Returns the items in the order of their keys. Those with equal keys keep their order. */
export function sortedByKey<Item extends Keyed>(items: readonly Item[]): readonly Item[] {
  const count = items.length;
  if (items.every(({ key }, at) => at === 0 || (items[at - 1] as Item).key <= key)) return items;
  if (count < minItems) return items.toSorted(byKey);
  const start = sharedLength(items);
  // The lower bits of each safe integer hold the item's position.
  const scale = 2 ** Math.ceil(Math.log2(count));
  const end = start + Math.floor(Math.log2(2 ** 53 / scale) / Math.log2(radix));
  const numbers = new Float64Array(count);
  for (let at = 0; at < count; at++) numbers[at] = numberOf((items[at] as Item).key, start, end) * scale + at;
  numbers.sort();
  const sorted: Item[] = [];
  for (let at = 0; at < count;) {
    const base = Math.floor((numbers[at] as number) / scale) * scale;
    const ties: Item[] = [];
    while (at < count && (numbers[at] as number) < base + scale) {
      ties.push(items[(numbers[at++] as number) - base] as Item);
    }
    if (ties.length > 1) ties.sort(byKey);
    for (const item of ties) sorted.push(item);
  }
  return sorted;
}

/** Returns the length of the prefix that all keys share. */
function sharedLength(items: readonly Keyed[]): number {
  let least = (items[0] as Keyed).key;
  let greatest = least;
  for (const { key } of items) {
    if (key < least) least = key;
    else if (key > greatest) greatest = key;
  }
  let length = 0;
  while (length < least.length && least[length] === greatest[length]) length++;
  return length;
}

/** Of two keys that are equal before `start`, the lesser never has the greater number. */
function numberOf(key: string, start: number, end: number): number {
  let number = 0;
  let length = key.length;
  for (let at = start; at < end; at++) {
    const digit = at < length ? Math.min(key.charCodeAt(at), radix - 1) : 0;
    if (digit === radix - 1) length = at;
    number = number * radix + digit;
  }
  return number;
}
