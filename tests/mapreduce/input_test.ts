/** Tests input files in the encodings that editors and spreadsheets produce, and words in non-Latin scripts. */
import { assertEquals, assertRejects } from "@std/assert";
import { JobError, runSequential } from "../../mapreduce/mod.ts";
import * as invertedIndex from "../../mapreduce/samples/inverted_index.ts";
import * as topK from "../../mapreduce/samples/top_k.ts";
import * as wordCount from "../../mapreduce/samples/word_count.ts";
import { inputBlockBytes } from "../../mapreduce/limits.ts";
import { readFileText } from "../../mapreduce/input_text.ts";
import { jobFromModule } from "../../mapreduce/job.ts";
import { Buffer } from "node:buffer";
import { gzipSync } from "node:zlib";

async function withFile(bytes: Uint8Array, body: (path: string) => Promise<void>): Promise<void> {
  const path = await Deno.makeTempFile();
  try {
    await Deno.writeFile(path, bytes);
    await body(path);
  } finally {
    await Deno.remove(path);
  }
}

const text = "\ufeffGrün blau\r\nGrün\r\n";

Deno.test("input: a UTF-16 file yields the same words as a UTF-8 file", async () => {
  const utf16 = new Uint8Array(Uint16Array.from(text, (character) => character.charCodeAt(0)).buffer);
  const packed = await new Response(ReadableStream.from([utf16]).pipeThrough(new CompressionStream("gzip"))).bytes();
  for (const bytes of [new TextEncoder().encode(text), utf16, packed]) {
    await withFile(bytes, async (path) => {
      assertEquals(await runSequential(jobFromModule(wordCount, "wc"), [path]), "Grün\t2\nblau\t1\n");
      assertEquals((await runSequential(jobFromModule(topK, "top"), [path])).trim(), "top\tGrün 2, blau 1");
    });
  }
});

Deno.test("input: a UTF-32 file fails the job with a message that names the encoding", async () => {
  await withFile(new Uint8Array([0xff, 0xfe, 0, 0, 1, 2]), async (path) => {
    const run = () => runSequential(jobFromModule(wordCount, "wc"), [path]);
    assertEquals(
      (await assertRejects(run, JobError)).message.startsWith("Cannot read the input file: it is UTF-32"),
      true,
    );
  });
});

Deno.test("samples: words keep their combining marks and zero-width joiner characters", async () => {
  const words = ["हिन्दी", "भाषा", "cafe\u0301", "می\u200cخواهم"];
  await withFile(new TextEncoder().encode(words.join(" - ")), async (path) => {
    for (const job of [wordCount, invertedIndex]) {
      const lines = (await runSequential(jobFromModule(job, "job"), [path])).trim().split("\n");
      assertEquals(lines.map((line) => line.split("\t")[0]), words.toSorted());
    }
  });
});

Deno.test("input: a gzip file yields all its members, and trailing bytes are ignored", async () => {
  const words = Array.from({ length: 30_000 }, (_, at) => `word${at}`).join("\n");
  const parts = [gzipSync(`${words}\n`), gzipSync(""), gzipSync("last\n")];
  const whole = Buffer.concat(parts);
  const named = (name: string) => {
    const [head, rest] = [Buffer.from(whole.subarray(0, 10)), whole.subarray(10)];
    head[3] = 8;
    return Buffer.concat([head, Buffer.from(`${name}\0`), rest]);
  };
  // The input is read in blocks of `inputBlockBytes`. With this file name in the gzip header, the first member's
  // compressed data ends exactly at a block boundary.
  const aligned = "n".repeat(2 * inputBlockBytes - ((parts[0]?.length ?? 0) - 8 + 1) % inputBlockBytes);
  const read = async (bytes: Uint8Array): Promise<string> => {
    let text = "";
    await withFile(bytes, async (path) => {
      text = await readFileText(path, () => {});
    });
    return text;
  };
  for (const trailing of ["", "\0\0\0", "x", "\x1f", "more than a few other bytes".repeat(9_000)]) {
    for (const file of [whole, named("a.txt"), named(aligned), named(`${aligned}n`)]) {
      assertEquals(
        await read(Buffer.concat([file, Buffer.from(trailing)])) === `${words}\nlast\n`,
        true,
        trailing.slice(0, 9),
      );
    }
  }
  const [first = whole] = parts;
  const damaged = first.with(first.length - 6, (first.at(-6) ?? 0) ^ 1);
  for (const bytes of [damaged, first.subarray(0, 5), first.subarray(0, 9_000), first.subarray(0, -3)]) {
    await assertRejects(() => read(bytes), JobError, "it is a damaged gzip file");
  }
});
