/** The terms and sizes of entries that are only on disk. */
import { assertEquals } from "@std/assert";
import { LogOutline } from "../../../raft/core/log_outline.ts";

const limits = { maxAppendBytes: 100, maxAppendEntries: 4 };

/** Returns an outline from index 2 on, with commands of `bytes` each. */
function outlineOf(terms: readonly number[], bytes = 10): LogOutline {
  const outline = new LogOutline({ index: 1, term: 1 });
  terms.forEach((term, at) => outline.append({ index: at + 2, term }, bytes, limits));
  return outline;
}

const shapeOf = ({ runs }: LogOutline): string => runs.map((run) => `${run.first}-${run.last}:${run.bytes}`).join(" ");

Deno.test("an outline knows each term, and a run has one term and fits into a message", () => {
  const outline = outlineOf([1, 2, 2, 4]);
  assertEquals([0, 1, 2, 3, 4, 5, 6].map((index) => outline.termAt(index)), [undefined, 1, 1, 2, 2, 4, undefined]);
  assertEquals([1, 2, 3, 5].map((index) => outline.lastToLoad(index)?.index), [undefined, 2, 4, 5]);
  assertEquals(shapeOf(outlineOf([1, 1, 1, 1, 1])), "2-5:40 6-6:10");
  assertEquals(shapeOf(outlineOf([1, 1, 1], 50)), "2-3:100 4-4:50");
});

Deno.test("an outline is cut within a run at either end, and that run grows no more", () => {
  const outline = outlineOf([2, 2, 2, 2]);
  assertEquals(outline.dropThrough(2), [{ term: 2, first: 2, last: 2, bytes: 10 }]);
  outline.truncateFrom(5);
  outline.append({ index: 5, term: 2 }, 7, limits);
  assertEquals([outline.base, shapeOf(outline)], [{ index: 2, term: 2 }, "3-4:20 5-5:7"]);
  outline.shrinkBelow(28);
  assertEquals(outline.base.index, 2);
  outline.shrinkBelow(27);
  assertEquals(shapeOf(outline), "5-5:7");
});
