import { assert, assertEquals } from "@std/assert";
import { decodeValue, encodeValue } from "../../../../kv/state/collections/index_keys.ts";
import { MemberReader } from "../../../../kv/state/query/members.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { scaled } from "../../../support/scaled.ts";

/** Parts of strings, as JSON spells them. */
const spellings = [..."ab,:{}[] é水😀", "\\u0061", '\\"', "\\\\", "\\n", "\\ud800", "\\u00e9", "Ã©"];
const names = ["a", "b", "", "ab", "é", "Ã©", '"', "\\", "__proto__", "constructor", ",", ":", "{", "}"];
const scalars = ["null", "true", "false", "0", "-0", "1e999", "-1.5E-3", "12345678901234567890"];

function randomObject(random: SeededRandom, depth = 0): string {
  const padded = (text: string): string => random.chance(0.8) ? text : ` \t${text}\r\n`;
  const several = (max: number, item: () => string): string[] => Array.from({ length: random.integer(max) }, item);
  const string = (max: number): string => `"${several(max, () => random.pick(spellings)).join("")}"`;
  const name = (): string => random.chance(0.5) ? JSON.stringify(random.pick(names)) : string(3);
  const value = (): string => {
    if (random.chance(0.4)) return string(random.pick([4, 90]));
    if (depth > 1 || random.chance(0.5)) return random.pick(scalars);
    return random.chance(0.5)
      ? randomObject(random, depth + 1)
      : `[${padded(several(3, () => padded(value())).join())}]`;
  };
  return padded(`{${padded(several(9, () => `${padded(name())}:${padded(value())}`).join())}}`);
}

Deno.test("members: parsed and picked members are those of JSON.parse, from a string and from UTF-8", () => {
  const random = new SeededRandom("members");
  let found = 0;
  for (let round = 0; round < scaled(300); round++) {
    const wanted = names.filter(() => random.chance(round % 2 === 0 ? 0.15 : 0.9));
    const reader = new MemberReader(wanted);
    const text = randomObject(random);
    const doc = JSON.parse(text);
    const expected = wanted.filter((name) => Object.hasOwn(doc, name)).map((name) => [name, doc[name]]);
    found += expected.length;
    for (const json of [text, new TextEncoder().encode(text)]) {
      assertEquals(Object.entries(reader.parse(json)), expected, text);
      assertEquals(Object.entries(JSON.parse(reader.pick(json))), expected, text);
    }
  }
  assert(found > scaled(300) / 2, `only ${found} members were found`);
});

Deno.test("members: a tail gives the same result, also if it has nested or repeated names, or lacks one", () => {
  const random = new SeededRandom("tails");
  const tails = { read: 0, missed: 0 };
  const decoys = [
    '"z":{"z":0,"a":"nested","b":1}',
    '"z":[{"z":0,"a":2}]',
    '"z":",\\"a\\":3"',
    '"z,":"x"',
    '"\\u0061":4',
  ];
  for (let round = 0; round < 400; round++) {
    const wanted = [random.pick(["a", "a", ":", "é"]), "b"].slice(0, 1 + random.integer(2));
    const reader = new MemberReader(wanted);
    const own = wanted.map((name) => `${JSON.stringify(name)}:"é${round}"`);
    const start = `{"a":"first","b":"first","body":"${"x".repeat(2_000)}"`;
    // This object decides the next tail.
    reader.parse(`${start},${own}}`);
    const members = random.shuffle([...own, ...decoys, `"z":${randomObject(random, 2)}`]).filter(() =>
      random.chance(0.6)
    );
    const text = `${[start, ...members]}}`;
    const doc = JSON.parse(text);
    const found = reader.parse(random.chance(0.5) ? text : new TextEncoder().encode(text));
    assertEquals(wanted.map((name) => found[name]), wanted.map((name) => doc[name]), `${members}`);
    tails[reader.scannedLength < text.length ? "read" : "missed"]++;
  }
  assert(tails.read > 20 && tails.missed > 20, JSON.stringify(tails));
});

Deno.test("members: a picked number keeps its digits", () => {
  assertEquals(new MemberReader(["n"]).pick('{"a":1,"n":12345678901234567891}'), '{"n":12345678901234567891}');
});

Deno.test("decodeValue is the inverse of encodeValue", () => {
  const numbers = [0, 1, -1, 0.1, -0.1, 5e-324, -5e-324, 2 ** 53, -1e300, Infinity, -Infinity];
  for (const value of [null, true, false, ...numbers, "", "a#b %25\0", "\ud7ff\ud800😀\uffff\u2028"]) {
    assertEquals(decodeValue(encodeValue(value)!.slice(0, -1)), value);
  }
});
