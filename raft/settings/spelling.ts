/**
 * Finds the name that a misspelt one stands for.
 *
 * @module
 */

/**
 * Returns ` did you mean "NAME"?` for the name in `known` that is closest to `name`. Returns "" if no name is close
 * enough. The maximum edit distance is a third of `length`, rounded down, but at least 1.
 */
export function didYouMean(name: string, known: Iterable<string>, length: number = name.length): string {
  let nearest = "";
  let fewest = Math.max(1, Math.floor(length / 3)) + 1;
  for (const candidate of known) {
    const changes = editDistance(name, candidate);
    if (changes < fewest) {
      nearest = candidate;
      fewest = changes;
    }
  }
  return nearest === "" ? "" : ` did you mean "${nearest}"?`;
}

/** Returns the Damerau-Levenshtein distance: the number of insertions, deletions, substitutions and adjacent swaps. */
function editDistance(one: string, other: string): number {
  let before: number[] = [];
  let last: number[] = Array.from({ length: other.length + 1 }, (_, at) => at);
  for (let i = 1; i <= one.length; i++) {
    const row = [i];
    for (let j = 1; j <= other.length; j++) {
      const isSame = one[i - 1] === other[j - 1];
      const isSwap = i > 1 && j > 1 && one[i - 1] === other[j - 2] && one[i - 2] === other[j - 1];
      row.push(Math.min(
        (last[j] ?? 0) + 1,
        (row[j - 1] ?? 0) + 1,
        (last[j - 1] ?? 0) + (isSame ? 0 : 1),
        isSwap ? (before[j - 2] ?? 0) + 1 : Infinity,
      ));
    }
    before = last;
    last = row;
  }
  return last[other.length] ?? 0;
}
