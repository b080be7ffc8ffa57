/**
 * Hostile input: the decoder throws only {@link CborError}, uses bounded memory, and accepts only canonical encodings.
 */
import { assert, assertEquals, assertLess, assertThrows } from "@std/assert";
import { CborError, type CborValue, decodeCbor, encodeCbor } from "../../../../raft/common/encoding/cbor.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { mutate, randomBytes, randomValue } from "./random_values.ts";

/** Returns the decoded value, or null if the bytes are refused. Any error other than a CborError fails the test. */
function tryDecode(bytes: Uint8Array): { readonly value: CborValue } | null {
  try {
    return { value: decodeCbor(bytes) };
  } catch (error) {
    assert(error instanceof CborError, `${bytes.toHex()}: ${error}`);
    return null;
  }
}

Deno.test("cbor fuzz: corrupted encodings are either refused or canonical", () => {
  const random = new SeededRandom("mutants");
  let accepted = 0;
  for (let round = 0; round < 100_000; round++) {
    const bytes = mutate(random, encodeCbor(randomValue(random)));
    const outcome = tryDecode(bytes);
    if (outcome === null) continue;
    accepted++;
    assertEquals(encodeCbor(outcome.value).toHex(), bytes.toHex());
  }
  assert(accepted > 5_000, `only ${accepted} mutants were accepted`);
});

Deno.test("cbor fuzz: random bytes are either refused or canonical", () => {
  const random = new SeededRandom("noise");
  for (let round = 0; round < 100_000; round++) {
    const bytes = randomBytes(random, 24);
    const outcome = tryDecode(bytes);
    if (outcome !== null) assertEquals(encodeCbor(outcome.value).toHex(), bytes.toHex());
  }
});

Deno.test("cbor fuzz: no input of one or two bytes, and no initial byte followed by zeros, causes an error other than CborError", () => {
  for (let first = 0; first < 256; first++) {
    tryDecode(Uint8Array.of(first));
    const padded = new Uint8Array(64);
    padded[0] = first;
    tryDecode(padded);
    for (let second = 0; second < 256; second++) {
      const bytes = Uint8Array.of(first, second);
      const outcome = tryDecode(bytes);
      if (outcome !== null) assertEquals(encodeCbor(outcome.value).toHex(), bytes.toHex());
    }
  }
});

Deno.test("cbor fuzz: a small frame cannot cause a large allocation", () => {
  const bombs = [
    "9affffffff",
    "9a00ffffff",
    "9b001fffffffffffff",
    "bb000fffffffffffff",
    "5b001fffffffffffff",
    "9a01000000".repeat(8),
    `98ff${"98ff".repeat(15)}${"00".repeat(300)}`,
  ].map((hex) => Uint8Array.fromHex(hex));
  const before = Deno.memoryUsage();
  for (let round = 0; round < 10_000; round++) {
    for (const bomb of bombs) assertThrows(() => decodeCbor(bomb), CborError);
  }
  const after = Deno.memoryUsage();
  // The 70,000 refusals allocate little besides the error objects, which become garbage. Preallocating each array would
  // take 10^11 bytes.
  assertLess(after.heapUsed + after.external - before.heapUsed - before.external, 256 * 2 ** 20);
});

Deno.test("cbor fuzz: a maximum-size frame of one-byte items is refused before it is expanded", () => {
  const bytes = new Uint8Array(4 * 2 ** 20).fill(0x80);
  // 64 arrays of 65,536 empty arrays each, which would become some 170 MB.
  bytes.set([0x98, 64]);
  for (let row = 0; row < 63; row++) bytes.set([0x99, 0xff, 0xff], 2 + row * (3 + 0xffff));
  const before = Deno.memoryUsage().heapUsed;
  assertThrows(() => decodeCbor(bytes), CborError, "more than 65536 items");
  assertLess(Deno.memoryUsage().heapUsed - before, 64 * 2 ** 20);
});
