import { assertEquals } from "@std/assert";
import { createHash, createHmac } from "node:crypto";
import { hmacSha256, sha256 } from "../../../../raft/common/encoding/sha256.ts";

const bytesOf = (length: number) => Uint8Array.from({ length }, (_, at) => (at * 151 + length * 7) % 256);

Deno.test("sha256: agrees with node:crypto at every length of up to five blocks, however the input is split", () => {
  for (let length = 0; length <= 320; length++) {
    const input = bytesOf(length);
    const expected = createHash("sha256").update(input).digest("hex");
    assertEquals(sha256(input).toHex(), expected);
    assertEquals(sha256(input.subarray(0, length / 3), input.subarray(length / 3)).toHex(), expected);
  }
});

Deno.test("sha256: the HMAC agrees with node:crypto for every length of key", () => {
  for (let length = 0; length <= 64; length++) {
    const key = bytesOf(length);
    const message = bytesOf(3 * length);
    assertEquals(hmacSha256(key, message).toHex(), createHmac("sha256", key).update(message).digest("hex"));
  }
});
