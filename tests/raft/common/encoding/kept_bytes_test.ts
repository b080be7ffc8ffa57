/** Checksums that are joined from a remembered one. */
import { assertEquals, assertNotEquals } from "@std/assert";
import { crc32 } from "../../../../raft/common/encoding/checksums.ts";
import { crc32OfKept, keep } from "../../../../raft/common/encoding/kept_bytes.ts";
import { makeFileId, readRecord, recordTypes, RecordWriter } from "../../../../raft/storage/record.ts";

const sample = (length: number): Uint8Array => Uint8Array.from({ length }, (_, at) => at % 251);

Deno.test("kept bytes: every range of the buffer has its ordinary checksum", () => {
  for (const length of [20_000, 65_536 + 1_124, 1_500_001]) {
    const buffer = sample(length);
    keep(buffer.subarray(100));
    for (const start of [0, 100, 611, 612, 613, 3_000]) {
      for (const end of [0, 511, 512, 513]) {
        const range = buffer.subarray(start, length - end);
        for (const previous of [0, 0xdead_beef]) assertEquals(crc32OfKept(range, previous), crc32(range, previous));
      }
    }
  }
});

Deno.test("kept bytes: a bit that flips afterwards does not get a valid record", () => {
  const command = sample(50_000);
  keep(command);
  const written = (): string => {
    const records = new RecordWriter(makeFileId(1, 2));
    records.append(recordTypes.entries, 1, [Uint8Array.of(1, 2, 3), command, Uint8Array.of(4), command]);
    return readRecord(records.view(), 0, 0, null).kind;
  };
  assertEquals(written(), "record");
  command[25_000] = 255;
  assertNotEquals(crc32OfKept(command), crc32(command));
  assertEquals(written(), "bad");
});
