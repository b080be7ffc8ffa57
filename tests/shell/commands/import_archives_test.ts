import { assertRejects } from "@std/assert";
import { gzipSync } from "node:zlib";
import { textBytes } from "../../../shell/commands/import_formats.ts";
import { CommandFailed } from "../../../shell/common/failure.ts";

Deno.test("import names archives and damaged gzip files", async () => {
  const tar = new TextEncoder().encode(`${"keys.csv".padEnd(257, "\0")}ustar`.padEnd(512, "\0"));
  const files = {
    "a tar file;": tar,
    "a tar file within a gzip file": gzipSync(tar),
    "a damaged gzip file": gzipSync("a,1\nb,2\n").subarray(0, -10),
  };
  for (const [message, bytes] of Object.entries(files)) {
    await assertRejects(() => Array.fromAsync(textBytes(ReadableStream.from([bytes]))), CommandFailed, message);
  }
});
