/** Tests input files in the encodings that editors and spreadsheets produce, and words in non-Latin scripts. */
import { assertEquals, assertRejects, assertStringIncludes, assertThrows } from "@std/assert";
import { pathToFileURL } from "node:url";
import { hashModule, loadJob } from "../../mapreduce/job.ts";
import { JobError, runSequential } from "../../mapreduce/mod.ts";
import { examineInput } from "../../mapreduce/input/inputs.ts";
import * as invertedIndex from "../../mapreduce/samples/inverted_index.ts";
import * as topK from "../../mapreduce/samples/top_k.ts";
import * as wordCount from "../../mapreduce/samples/word_count.ts";
import { inputBlockBytes } from "../../mapreduce/limits.ts";
import { readFileText } from "../../mapreduce/input/input_text.ts";
import { jobFromModule } from "../../mapreduce/job.ts";
import { findInputs } from "../../shell/mapreduce/job_files.ts";
import { Buffer } from "node:buffer";
import { basename, dirname } from "node:path";
import { constants, gzipSync, zstdCompressSync } from "node:zlib";
import { testNeeding } from "../support/requirements.ts";
import { slow } from "../support/slow.ts";

async function withFile(bytes: Uint8Array, body: (path: string) => void | Promise<void>): Promise<void> {
  const path = await Deno.makeTempFile();
  try {
    await Deno.writeFile(path, bytes);
    await body(path);
  } finally {
    await Deno.remove(path);
  }
}

const text = "\ufeffGrün blau\r\nGrün\r\n";

Deno.test("input: a byte order mark and CRLF are no part of a word", async () => {
  await withFile(Buffer.from(text), async (path) => {
    assertEquals(await runSequential(jobFromModule(wordCount, "wc"), [path]), "Grün\t2\nblau\t1\n");
    assertEquals((await runSequential(jobFromModule(topK, "top"), [path])).trim(), "top\tGrün 2, blau 1");
  });
});

/** Jobs that count equal lines, with `mapLine` and with `map`. */
const lineCounts = [
  { mapLine: (key: string) => [{ key, value: "" }] },
  { map: (_: string, contents: string) => contents.trim().split("\n").map((key) => ({ key, value: "" })) },
].map((job) => jobFromModule({ ...job, reduce: (_: string, all: Iterable<string>) => `${[...all].length}` }, "job"));

Deno.test("input: any encoding but UTF-8 fails the job", async () => {
  const utf16 = Buffer.from(text, "utf16le");
  const others = [Buffer.from("M\xfcller\nM\xf6ller\n", "latin1"), Uint8Array.of(0xff, 0xfe, 0, 0, 1, 2)];
  for (
    const bytes of [utf16, Buffer.from(utf16).swap16(), Buffer.from("ab\n", "utf16le"), gzipSync(utf16), ...others]
  ) {
    await withFile(bytes, async (path) => {
      for (const job of lineCounts) await assertRejects(() => runSequential(job, [path]), JobError, "save it as UTF-8");
    });
  }
  await withFile(utf16, async (path) => {
    const options = { parameters: { dirtyInput: "true" } };
    for (const job of lineCounts) await assertRejects(() => runSequential(job, [path], options), JobError, "UTF-16");
  });
});

Deno.test("input: invalid bytes, and bytes after gzip data, are accepted only with the advised parameter", async () => {
  const cases = [
    [Buffer.from("a\n\xff\n", "latin1"), "a\t1\n\ufffd\t1\n"],
    [Buffer.concat([gzipSync("a\n"), Buffer.from("b\n")]), "a\t1\n"],
  ] as const;
  for (const [bytes, output] of cases) {
    await withFile(bytes, async (path) => {
      for (const job of lineCounts) {
        await assertRejects(() => runSequential(job, [path]), JobError, "--parameter dirtyInput=true");
        assertEquals(await runSequential(job, [path], { parameters: { dirtyInput: "true" } }), output);
      }
    });
  }
});

Deno.test("output: each key has one row, whatever it and its result contain", async () => {
  const pairs = [{ key: "a\t9\nb", value: "1" }, { key: "c", value: "2\r\n3" }, { key: "d", value: "4\t5" }];
  const job = jobFromModule({ map: () => pairs, reduce: (_: string, [value]: Iterable<string>) => value }, "job");
  await withFile(Buffer.from("a"), async (path) => {
    assertEquals(await runSequential(job, [path]), '"a\\t9\\nb"\t1\nc\t"2\\r\\n3"\nd\t4\t5\n');
  });
});

Deno.test("job: a module that is not UTF-8 is refused, because its strings would change", async () => {
  const source = 'export const map = () => [{ key: "M\xfcller", value: "" }], reduce = () => "";';
  const path = await Deno.makeTempFile({ suffix: ".js" });
  try {
    await Deno.writeFile(path, Uint8Array.from(source, (character) => character.charCodeAt(0)));
    const { href } = pathToFileURL(path);
    for (const load of [loadJob, hashModule]) {
      const { message } = await assertRejects(() => load(href), JobError, `Cannot load the job ${href}: `);
      assertStringIncludes(message, "save it as UTF-8");
    }
  } finally {
    await Deno.remove(path);
  }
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

slow.test("input: a gzip file yields all its members, and dirty input ignores trailing bytes", async () => {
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
      text = await readFileText(path, true);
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

Deno.test("input: a zstd file yields all its frames, and a damaged one fails", async () => {
  const words = Array.from({ length: 60_000 }, (_, at) => Math.imul(at, 2654435761).toString(36)).join(" ");
  const run = "x".repeat(300_000);
  const first = zstdCompressSync(words, { params: { [constants.ZSTD_c_checksumFlag]: 1 } });
  const skippable = Uint8Array.fromHex("502a4d1802000000ffff");
  const whole = Buffer.concat([skippable, first, zstdCompressSync(""), skippable, zstdCompressSync(run)]);
  await withFile(whole, async (path) => assertEquals(await readFileText(path) === words + run, true));
  // One run-length block of 100,000 times "x", in a frame that declares this size.
  await withFile(Uint8Array.fromHex("28b52ffda0a086010003350c78"), async (path) => {
    assertEquals([examineInput(path).textBytes, (await readFileText(path)).length], [100_000, 100_000]);
  });
  const flipped = first.with(first.length - 1, (first.at(-1) ?? 0) ^ 1);
  const trailing = Buffer.concat([first, Buffer.from("more text")]);
  for (const bytes of [flipped, trailing, first.subarray(0, 9_000), first.subarray(0, -2), whole.subarray(0, -1)]) {
    await withFile(bytes, async (path) => {
      await assertRejects(() => readFileText(path), JobError, "it is a damaged zstd file");
    });
  }
});

Deno.test("input: other compressed formats are refused by name, but text that begins alike is not", async () => {
  const starts = { bzip2: "425a6839314159265359", xz: "fd377a585a000004", zip: "504b03041400", "7z": "377abcaf271c" };
  const rare = { lzip: "4c5a495001", rar: "526172211a0700", ".Z": "1f9d90" };
  for (const [name, hex] of Object.entries({ ...starts, ...rare })) {
    await withFile(Uint8Array.fromHex(hex), async (path) => {
      assertThrows(() => examineInput(path), JobError, `it is a ${name} file`);
      await assertRejects(() => readFileText(path), JobError, `it is a ${name} file`);
    });
  }
  for (const text of ["BZh9 is a word", "PK", "7z"]) {
    await withFile(Buffer.from(text), async (path) => assertEquals(await readFileText(path), text));
  }
});

Deno.test("input: a tar file is refused, also when it is compressed", async () => {
  const header = (offset: number, field: string) =>
    Buffer.from(("a.txt".padEnd(offset, "\0") + field).padEnd(512, "\0"));
  for (const tar of [header(257, "ustar\x0000"), header(257, "ustar  "), header(148, "010755\0 ")]) {
    await withFile(tar, (path) => void assertThrows(() => examineInput(path), JobError, "it is a tar file"));
    for (const packed of [gzipSync(tar), zstdCompressSync(tar)]) {
      await withFile(packed, async (path) => {
        await assertRejects(() => readFileText(path), JobError, "it is a tar file within a");
      });
    }
  }
  const text = `${"x".repeat(257)}ustar  is a word`;
  await withFile(gzipSync(text), async (path) => assertEquals(await readFileText(path), text));
});

Deno.test("input: two spellings of a path are one input, under the first spelling", async () => {
  await withFile(Buffer.from("text"), (path) => {
    const other = `${dirname(path)}/./${basename(path)}`;
    assertEquals(findInputs([other, path]), [{ path: other, textBytes: 4 }]);
  });
});

testNeeding("a POSIX system")("input: a link to another input is an input too", async () => {
  await withFile(Buffer.from("text"), async (path) => {
    const link = `${path}.link`;
    await Deno.symlink(path, link);
    try {
      assertEquals(findInputs([path, link]).map((input) => input.path), [path, link]);
    } finally {
      await Deno.remove(link);
    }
  });
});

Deno.test("input: zeros after the gzip data are padding", async () => {
  const padded = Buffer.concat([gzipSync("a\n"), Buffer.alloc(2)]);
  await withFile(padded, async (path) => assertEquals(await readFileText(path), "a\n"));
});
