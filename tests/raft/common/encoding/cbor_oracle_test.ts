/** Checks the codec against two independent implementations, `cborg` and `cbor2`, which are used nowhere else. */
import { assert, assertEquals } from "@std/assert";
import * as cbor2 from "npm:cbor2@^2.4.2";
import * as cborg from "npm:cborg@^7.0.1";
import { CborError, type CborValue, decodeCbor, encodeCbor } from "../../../../raft/common/encoding/cbor.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { randomValue } from "./random_values.ts";
import { scaled } from "../../../support/scaled.ts";
import { slow } from "../../../support/slow.ts";

Deno.test("cbor oracle: cborg decodes our encoding to the original value", () => {
  const random = new SeededRandom("cborg reads");
  for (let round = 0; round < 2_000; round++) {
    const value = randomValue(random);
    const read = cborg.decode(encodeCbor(value), { strict: true, rejectDuplicateMapKeys: true });
    assertEquals(read, value);
  }
});

Deno.test("cbor oracle: with its float64 option, cborg writes the same bytes as our encoder", () => {
  const random = new SeededRandom("cborg writes");
  for (let round = 0; round < 2_000; round++) {
    const value = randomValue(random);
    assertEquals(encodeCbor(value).toHex(), cborg.encode(value, { float64: true }).toHex());
  }
});

Deno.test("cbor oracle: cbor2 decodes our encoding to the original value", () => {
  const random = new SeededRandom("cbor2 reads");
  for (let round = 0; round < 1_000; round++) {
    const value = randomValue(random);
    assertEquals(structuredClone(cbor2.decode(encodeCbor(value), { rejectDuplicateKeys: true })), value);
  }
});

slow.test("cbor oracle: when we accept corrupted bytes, cborg decodes them to the same value", () => {
  const random = new SeededRandom("damaged");
  let accepted = 0;
  for (let round = 0; round < scaled(20_000); round++) {
    const bytes = encodeCbor(randomValue(random));
    bytes[random.integer(bytes.length)] = random.integer(256);
    let value: CborValue;
    try {
      value = decodeCbor(bytes);
    } catch (error) {
      assert(error instanceof CborError);
      continue;
    }
    accepted++;
    assertEquals(structuredClone(value), cborg.decode(bytes, { strict: true }));
  }
  assert(accepted > scaled(1_000), `only ${accepted} were accepted`);
});
