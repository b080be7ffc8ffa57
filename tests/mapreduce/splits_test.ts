/** The parts of a file must read like the whole file. */
import { assertEquals } from "@std/assert";
import { Buffer } from "node:buffer";
import { gzipSync } from "node:zlib";
import { Progress, TaskContext } from "../../mapreduce/context.ts";
import type { MapInput } from "../../mapreduce/input/inputs.ts";
import { splitFile, splitInputs } from "../../mapreduce/input/splits.ts";
import { usualMapBytes } from "../../mapreduce/limits.ts";
import { type JobContext } from "../../mapreduce/mod.ts";
import { jobFromModule } from "../../mapreduce/job.ts";
import { mapFile } from "../../mapreduce/tasks/map_task.ts";
import { slow } from "../support/slow.ts";

const job = jobFromModule({
  mapLine: (value: string, { file, line }: JobContext) => [{ key: `${file}:${line}`, value }],
  reduce: () => "",
}, "job");

async function mapped(inputs: readonly MapInput[]): Promise<unknown> {
  const progress = new Progress();
  const context = new TaskContext({ dirtyInput: "true" }, progress);
  const pairs: string[][] = [];
  for (const input of inputs) {
    await mapFile({ job, context, progress }, "", input, { add: (...pair) => pairs.push(pair) });
  }
  return pairs;
}

const files: readonly (readonly [name: string, bytes: Uint8Array, maxParts: number])[] = [
  ["empty lines", Buffer.from("\n\ngrün\n\nblau\n"), 5],
  ["CRLF, and a CR in an unfinished line", Buffer.from("one\r\ntwo\r\nthree\rfour"), 3],
  ["lines that look like the start of a file", Buffer.from("\ufeffone\n\ufefftwo\na\0b\0\n"), 3],
  ["invalid bytes in two lines", Buffer.from("one\n\x1f\x8b\x08\nthree\n\xff\xfe\n", "latin1"), 4],
  ["lines across blocks", Buffer.from(`${"€".repeat(150_000)}\n`.repeat(3)), 3],
  ["only CR", Buffer.from("one\rtwo\r"), 1],
  ["gzip", gzipSync("one\ntwo\n", { level: 0 }), 1],
];

for (const [name, bytes, maxParts] of files) {
  Deno.test(`splits: lines and their numbers are those of the whole file, with ${name}`, async () => {
    const path = await Deno.makeTempFile();
    try {
      await Deno.writeFile(path, bytes);
      assertEquals((await splitFile(path, 1)).length, maxParts);
      const expected = await mapped([path]);
      for (const partBytes of [1, 6, bytes.length]) {
        assertEquals(await mapped(await splitFile(path, partBytes)), expected);
      }
    } finally {
      await Deno.remove(path);
    }
  });
}

slow.test("splits: a file is split only if it exceeds the usual task size, and there are several workers", async () => {
  const path = await Deno.makeTempFile();
  const isSplit = async (textBytes: number, workers: number): Promise<boolean> => {
    await Deno.writeFile(path, Buffer.alloc(textBytes, `${"x".repeat(1_000)}\n`));
    const tasks = await splitInputs([{ path, textBytes }], workers);
    return tasks.flat().length > 1;
  };
  try {
    assertEquals(await isSplit(usualMapBytes, 2), false);
    assertEquals(await isSplit(usualMapBytes + 1, 2), true);
    assertEquals(await isSplit(usualMapBytes + 1, 1), false);
  } finally {
    await Deno.remove(path);
  }
});
