import { assertEquals, assertRejects } from "@std/assert";
import { gzipSync } from "node:zlib";
import { textBytes } from "../../../shell/commands/import/bytes.ts";
import { CommandFailed } from "../../../shell/common/failure.ts";

async function* streamed(blocks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* blocks;
}

Deno.test("import names archives and damaged gzip files", async () => {
  const tar = new TextEncoder().encode(`${"keys.csv".padEnd(257, "\0")}ustar`.padEnd(512, "\0"));
  const files = {
    "a tar file,": tar,
    "a tar file within a gzip file": gzipSync(tar),
    "a damaged gzip file": gzipSync("a,1\nb,2\n").subarray(0, -10),
  };
  for (const [message, bytes] of Object.entries(files)) {
    await assertRejects(() => Array.fromAsync(textBytes(streamed([bytes]))), CommandFailed, message);
  }
});

Deno.test("import reads concatenated gzip files, wherever a pipe divides them", async () => {
  const bytes = Uint8Array.of(...gzipSync("a,1\n"), ...gzipSync("b,2\n"));
  for (let at = 2; at < bytes.length; at++) {
    const blocks = textBytes(streamed([bytes.slice(0, at), bytes.slice(at)]));
    assertEquals(await new Response(ReadableStream.from(blocks)).text(), "a,1\nb,2\n");
  }
});

Deno.test("import fails if anything but zeros follows the gzip data", async () => {
  const member = gzipSync("a,1\n");
  const zeros = new Uint8Array(512);
  const read = (...blocks: Uint8Array[]) => new Response(ReadableStream.from(textBytes(streamed(blocks)))).text();
  assertEquals(await read(member, zeros, zeros), "a,1\n");
  const appended = new TextEncoder().encode("b,2\n");
  for (const rest of [[appended], [member.with(0, 0)], [member.with(1, 0)], [member.subarray(0, 1)], [zeros, member]]) {
    for (const blocks of [[member, ...rest], [Uint8Array.from([member, ...rest].flatMap((block) => [...block]))]]) {
      await assertRejects(() => read(...blocks), CommandFailed, "other bytes follow its gzip data");
    }
  }
});

Deno.test("import advises unpacking a compressed backup, and a zstd file whose window is too large", async () => {
  const read = (bytes: Uint8Array) => new Response(ReadableStream.from(textBytes(streamed([bytes])))).text();
  const frame = (windowLog: number) => Uint8Array.of(0x28, 0xb5, 0x2f, 0xfd, 0, (windowLog - 10) << 3, 9, 0, 0, 65);
  assertEquals(await read(frame(27)), "A");
  await assertRejects(
    () => read(frame(28)),
    CommandFailed,
    "file: it is compressed with a window over 128 MiB; unpack",
  );
  await assertRejects(
    () => read(gzipSync("\0\0\0\0\0lbalsa-backup")),
    CommandFailed,
    "unpack it first: it is a backup",
  );
});
