/** A state that is encoded in slices has the bytes and the digest that it has when encoded at once. */
import { assertEquals } from "@std/assert";
import { Buffer } from "node:buffer";
import { mixWord } from "../../../../raft/common/encoding/checksums.ts";
import { endFrame } from "../../../../raft/common/encoding/snapshot_frames.ts";
import { encodeCopy } from "../../../../raft/replicate/state/codec.ts";
import { PlainState } from "../../../../raft/replicate/state/state.ts";

Deno.test("slices change neither the encoding nor the digest, wherever they end", () => {
  for (let length = 262_130; length < 262_146; length++) {
    const root = { a: "x".repeat(length), b: ["é€", new Uint8Array(length).fill(200)], c: "y".repeat(length % 5) };
    const bytes = Buffer.from(encodeCopy(root));
    let digest = bytes.length;
    let at = 0;
    for (; at + 4 <= bytes.length; at += 4) digest = mixWord(digest, bytes.readInt32BE(at));
    for (; at < bytes.length; at++) digest = mixWord(digest, bytes.readInt8(at));
    const state = new PlainState(root);
    assertEquals(state.digest(), digest);
    assertEquals(bytes.compare(state.encode().subarray(endFrame.length)), 0);
  }
});
