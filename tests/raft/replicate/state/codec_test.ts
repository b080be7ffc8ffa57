import { assert, assertEquals, assertThrows } from "@std/assert";
import { CborError, decodeCbor, encodeCbor } from "../../../../raft/common/encoding/cbor.ts";
import { copyPlain, StateError } from "../../../../raft/replicate/state/copy.ts";
import { decodePlain, encodePlain } from "../../../../raft/replicate/state/codec.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { randomPlain } from "./random_program.ts";
import { scaled } from "../../../support/scaled.ts";
import { slow } from "../../../support/slow.ts";

slow.test("plain codec: random values are equal after encoding and decoding", () => {
  const random = new SeededRandom("values");
  for (let round = 0; round < 3_000; round++) {
    const value = randomPlain(random, 4);
    const encoded = encodePlain(value, "value");
    const decoded = decodePlain(decodeCbor(encodeCbor(encoded)));
    assertEquals(decoded, value);
    assertEquals(encodePlain(decoded, "value"), encoded);
  }
});

slow.test("plain codec: corrupted bytes decode to a plain value or throw a CborError", () => {
  const random = new SeededRandom("damage");
  let refused = 0;
  for (let round = 0; round < scaled(20_000); round++) {
    const bytes = encodePlain(randomPlain(random, 3), "value") as Uint8Array;
    bytes[random.integer(bytes.length)] = random.integer(256);
    try {
      encodePlain(decodePlain(bytes), "value");
    } catch (error) {
      assert(error instanceof CborError, `${bytes.toHex()}: ${error}`);
      refused++;
    }
  }
  assert(refused > scaled(2_000), `only ${refused} were refused`);
  const twice = Uint8Array.of(0x85, 0, 0x61, 0x61, 1, 0x61, 0x61, 1);
  assertThrows(() => decodePlain(twice), CborError, "a key occurs twice");
  const nested = new Uint8Array(200_000).fill(0x82).map((byte, at) => at % 2 === 0 ? byte : 4);
  assertThrows(() => decodePlain(nested), CborError, "nested more than 100 deep");
});

Deno.test("plain copy: scalars are copied unchanged", () => {
  for (const value of [undefined, null, NaN, -0, 5n, "a", true]) {
    assert(Object.is(copyPlain(value, "argument"), value));
    assert(Object.is(decodePlain(encodePlain(value, "argument")), value));
  }
});

Deno.test("plain copy: an invalid argument is rejected with its path", () => {
  assertThrows(
    () => copyPlain({ a: [() => 1] }, "transfer's argument"),
    StateError,
    "transfer's argument.a[0] is a function",
  );
  assertThrows(() => encodePlain(new URL("http://a"), "argument"), StateError, "argument is an instance of URL");
  assertThrows(() => copyPlain(Array(30_001).fill(0), "argument"), StateError, "argument is too large to copy");
  const many: unknown[] = [0];
  for (let depth = 0; depth < 50; depth++) many[0] = [many[0], many[0]];
  assertThrows(() => copyPlain(many, "argument"), StateError, "too large to copy");
});
