/**
 * Random declarations, writes and queries. There are few ids and values, so that calls collide.
 *
 * @module
 */
import type { SeededRandom } from "../../../raft/testing/mod.ts";
import type { Definition, Doc, Fields, Query, Read, Scalar, Write } from "./records.ts";

const recordCount = 14;

/** They have the characters that a key must escape, and prefixes of each other. */
const strings = ["", "a", "a b", "a#", "a%23", "a/b", "a\0", "10", "é", "😀", "\ud83d", "\uffff", "{x}"];
const numbers = [-1e21, -2, -1.5, -1e-9, 0, 0.25, 1, 9, 10, 2 ** 53];

const values: Readonly<Record<string, readonly Scalar[]>> = {
  "team": ["a", "a#", "a b", null],
  "rank": [...numbers, ...strings.slice(0, 3), true, false, null],
  "email": [...strings, ...numbers, ...Array.from({ length: 16 }, (_, at) => `u${at % 2}`), null],
  "tags[]": strings.slice(0, 6),
  "home.city": strings,
};

export const definitions: readonly Definition[] = [
  { fields: ["email"], unique: true },
  { fields: ["team", "email"], unique: true },
  { fields: ["email"], unique: false },
  { fields: ["team", "rank"], unique: false },
  { fields: ["rank"], unique: false },
  { fields: ["tags[]", "rank"], unique: false },
  { fields: ["home.city"], unique: false },
];

export function drawDeclaration(random: SeededRandom): Definition[] {
  return random.shuffle(definitions.filter(() => random.chance(0.3)));
}

const drawValue = (random: SeededRandom, field: string): Scalar => random.pick(values[field]!);

export function drawId(random: SeededRandom, except?: string): string {
  const id = `r${random.integer(recordCount)}`;
  return id === except ? drawId(random, except) : id;
}

/** `stamp` tells the writes apart. */
export function drawFields(random: SeededRandom, ttlChance = 0): Fields {
  const all = {
    team: drawValue(random, "team"),
    rank: drawValue(random, "rank"),
    email: drawValue(random, "email"),
    tags: Array.from({ length: random.integer(4) }, () => drawValue(random, "tags[]")),
    home: { city: drawValue(random, "home.city") },
  };
  return {
    ...Object.fromEntries(Object.entries(all).filter(() => random.chance(0.6))),
    ...random.chance(ttlChance) && { ttlMs: random.pick([20, 300, 2_000]) },
    stamp: random.integer(2 ** 30),
  };
}

/** Its ids are mostly free. */
export function drawBatch(random: SeededRandom): Doc[] {
  const idOf = (): string => random.chance(0.1) ? drawId(random) : `r1${random.pick([..."456789abcdef"])}`;
  return Array.from({ length: random.pick([3, 4, 6]) }, () => ({ id: idOf(), ...drawFields(random) }));
}

export function drawWrite(random: SeededRandom): Write {
  const kind = random.pick(["insert", "insert", "put", "update", "update", "update", "delete"] as const);
  return { kind, id: drawId(random), fields: drawFields(random, 0.2) };
}

export function drawRead(random: SeededRandom, declared: readonly Definition[]): Read {
  const index = declared.length === 0 || random.chance(0.1) ? null : random.pick(declared);
  if (index?.unique && random.chance(0.6)) return { kind: "getBy", index, query: drawLookup(random, index.fields) };
  const query = drawQuery(random, index?.fields ?? []);
  if (random.chance(0.35)) return { kind: "count", index, query };
  return { kind: "list", index, query: { ...query, reverse: random.chance(0.5), limit: random.pick([2, 5, 100]) } };
}

/** Returns a value other than null for each field. */
function drawLookup(random: SeededRandom, fields: readonly string[]): Query {
  return { equals: fields.map((field) => random.pick(values[field]!.filter((value) => value !== null))) };
}

function drawQuery(random: SeededRandom, fields: readonly string[]): Query {
  const minFixed = fields[0] === "tags[]" ? 1 : 0;
  const fixed = random.chance(0.5) ? minFixed : Math.max(minFixed, random.integer(fields.length + 1));
  const next = fields[fixed];
  const bound = (): Scalar => next !== undefined && random.chance(0.2) ? drawValue(random, next) : null;
  return { equals: fields.slice(0, fixed).map((field) => drawValue(random, field)), from: bound(), to: bound() };
}
