/**
 * Merges runs into one sorted sequence. A run is a file of groups in key order, and a group is a key with some of its
 * values (see `run_file.ts`).
 *
 * Groups with equal keys are merged in the order in which the caller lists their runs. So the order of a key's values
 * does not depend on how the input was divided into runs.
 *
 * @module
 */
import type { Progress } from "../context.ts";
import { maxMergeFiles } from "../limits.ts";
import { type Group, RunReader, RunWriter } from "./run_file.ts";

/** A run that is being read, and its index in the list of runs. */
interface Source {
  readonly reader: RunReader;
  readonly order: number;
}

/**
 * Yields the groups of all runs in ascending key order, so groups of the same key are adjacent. Closes the files at the
 * end.
 */
export function* mergeRuns(paths: readonly string[]): Generator<Group> {
  using files = new DisposableStack();
  const heap: Source[] = [];
  for (const [order, path] of paths.entries()) {
    const reader = files.use(new RunReader(path));
    if (reader.advance()) heap.push({ reader, order });
  }
  // A sorted array is a heap.
  heap.sort((a, b) => isBefore(a, b) ? -1 : 1);
  for (let top = heap[0]; top !== undefined; top = heap[0]) {
    const { reader } = top;
    yield reader.group;
    if (reader.advance()) {
      siftDown(heap);
      continue;
    }
    reader[Symbol.dispose]();
    const last = heap.pop();
    if (last !== undefined && heap.length > 0) {
      heap[0] = last;
      siftDown(heap);
    }
  }
}

/**
 * Merges adjacent runs into new files in `directory` until at most `maxMergeFiles` runs remain, and returns their
 * paths. Merging the returned runs gives the same result as merging `paths`. This step keeps the memory use of a merge
 * from growing with the number of map tasks.
 */
export function fewerRuns(paths: readonly string[], directory: string, progress: Progress): readonly string[] {
  let current = paths;
  for (let round = 0; current.length > maxMergeFiles; round++) {
    const next: string[] = [];
    for (let start = 0; start < current.length; start += maxMergeFiles) {
      const path = `${directory}/merged-${round}-${next.length}`;
      using writer = new RunWriter(path);
      for (const group of mergeRuns(current.slice(start, start + maxMergeFiles))) {
        writer.add(group);
        progress.step();
      }
      writer.finish();
      next.push(path);
    }
    if (round > 0) { for (const path of current) Deno.removeSync(path); }
    current = next;
  }
  return current;
}

function isBefore(a: Source, b: Source): boolean {
  const first = a.reader.group.key;
  const second = b.reader.group.key;
  return first === second ? a.order < b.order : first < second;
}

function siftDown(heap: Source[]): void {
  for (let parent = 0;;) {
    const left = 2 * parent + 1;
    const right = left + 1;
    const a = heap[left];
    const b = heap[right];
    if (a === undefined) return;
    const child = b !== undefined && isBefore(b, a) ? right : left;
    if (!swapIfBefore(heap, child, parent)) return;
    parent = child;
  }
}

/** Swaps two sources if the first one belongs before the second. */
function swapIfBefore(heap: Source[], position: number, other: number): boolean {
  const a = heap[position];
  const b = heap[other];
  if (a === undefined || b === undefined || !isBefore(a, b)) return false;
  heap[position] = b;
  heap[other] = a;
  return true;
}
