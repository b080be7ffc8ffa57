/** What `collections NAME` writes, `import --collection` reads back as the same records. */
import { assertEquals } from "@std/assert";
import { type Clerk, KvServer } from "../../../mod.ts";
import { LineRunner } from "../../../shell/repl/line_runner.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { seeds } from "../../support/seeds.ts";
import { slow } from "../../support/slow.ts";
import { fakeContext, type RecordedOutput } from "../fakes.ts";

// deno-fmt-ignore
const fragments = [
  "a", "Ada", "id", "_id", "key", "value", "1", "2", "3", "00123", "1e5", "true", "null", "NULL", "é", "漢", "😀", "$oid",
  "=", "=1+1", "+", "-", "--", "@", "'", "'=", '"', '""', "\\", "\\n", ",", ";", "|", ":", "#", "{", "[", ".", "sep=", "Total",
  " ", "\t", "\r", "\n", "\r\n", "\r\r\n", "\n\n", "\x1b[2J", "\x1a", "\x85", "\xa0", "\u2028", "\ufeff", "\ufffd", "__proto__",
];
const numbers = [
  "0",
  "-0",
  "7",
  "-5",
  "1.0",
  "0.10",
  "-1E+2",
  "1e400",
  "9007199254740993",
  "-0.12345678901234567890123",
];

/** Generates JSON as text, because JavaScript would round its numbers. */
class RandomRecords {
  readonly #random: () => number;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  /** Returns the JSON of some records, by their ids. A field keeps to one or two types, and some records lack it. */
  collection(): Map<string, string> {
    // The export refuses a blank name in CSV.
    const names = new Set(this.#some(7, () => this.#text()).filter((name) => name !== "id" && name.trim() !== ""));
    const types = [this.#string, this.#string, this.#number, this.#boolean, this.#any];
    const columns = Array.from(names, (name) => {
      const type = this.#pick(types);
      const other = this.#pick([type, type, this.#pick(types), () => "null", () => undefined]);
      return { name, types: [type, type, other] };
    });
    return new Map(this.#some(8, () => {
      const id = this.#text() || "ada";
      const members = columns.flatMap(({ name, types }) => {
        const value = this.#pick(types)();
        return value === undefined ? [] : [`${JSON.stringify(name)}:${value}`];
      });
      // A plain put may store any layout.
      return [id, `{${[`"id":${JSON.stringify(id)}`, ...members].join(this.#pick([",", ",", ",\r\n  "]))}}`];
    }));
  }

  #string = (): string => JSON.stringify(this.#text() + (this.#random() < 0.03 ? this.#pick(["\0", "\ud800"]) : ""));
  #number = (): string => this.#pick(numbers);
  #boolean = (): string => this.#pick(["true", "false"]);
  #array = (): string => `[${this.#some(2, this.#any)}]`;
  #object = (): string => `{${this.#some(1, () => `${this.#string()}:${this.#any()}`)}}`;
  #any = (): string => this.#pick([this.#string, this.#number, this.#boolean, this.#array, this.#object])();

  #text(): string {
    return this.#some(3, () => this.#pick(fragments)).join("");
  }

  #some<Item>(max: number, make: () => Item): Item[] {
    return Array.from({ length: Math.floor(this.#random() * (max + 1)) }, make);
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.#random() * items.length)] as Item;
  }
}

async function run(clerk: Clerk, line: string, about: string): Promise<RecordedOutput> {
  const { context, output } = fakeContext({ clerk });
  assertEquals(await new LineRunner(context).run(line), 0, `${line}: ${output.notes}\n${about}`);
  return output;
}

/** A number becomes a bigint that spells its text, so that it equals no string and no other spelling. */
function exactly(json: string): unknown {
  const spell = (text: string): bigint => BigInt(`0x${new TextEncoder().encode(text).toHex()}`);
  return JSON.parse(
    json,
    (_, value, text?: { source: string }) => typeof value === "number" ? spell(text!.source) : value,
  );
}

/** What `import` would ask about in another program's file. */
const ambiguous = [
  ['{"id":"A","n":5}', '{"id":"Total","n":5}'],
  ['{"id":"1","2020":{"$date":"x"}}'],
  ['{"id":"```"}'],
].map((records) => new Map(records.map((json) => [JSON.parse(json).id as string, json])));

for (const format of ["csv", "jsonl"]) {
  slow.test(`a collection that is written as ${format} imports as the same records`, async () => {
    await using stack = new AsyncDisposableStack();
    const clerk = stack.use(stack.use(await KvServer.inMemory()).clerk());
    const file = stack.adopt(await Deno.makeTempFile(), (path) => Deno.remove(path));
    const samples = [
      ...ambiguous.map((records, at) => [`fixed${at}`, records] as const),
      ...Array.from(seeds(40), (seed) => [`${seed}`, new RandomRecords(seed).collection()] as const),
    ];
    for (const [seed, records] of samples) {
      await clerk.put(`from${seed}@meta/catalog`, '{"format":1,"indexes":[]}');
      await Promise.all(Array.from(records, ([id, json]) => clerk.put(`from${seed}/${id}`, json)));

      const { results, notes } = await run(clerk, `collections from${seed} --format ${format}`, `seed ${seed}`);
      const text = results.map((lines) => `${lines}\n`).join("");
      await Deno.writeTextFile(file, text);
      const flags = notes.join().replace("To import these records unchanged, add: ", "");
      const about = `seed ${seed}: ${JSON.stringify(text)}`;
      await run(clerk, `import ${file} --collection to${seed} ${flags}`, about);

      const prefix = `to${seed}/`;
      const imported = await Array.fromAsync(clerk.scan({ prefix }));
      assertEquals(
        new Map(imported.map(({ key, value }) => [key.slice(prefix.length), exactly(value as string)])),
        new Map(Array.from(records, ([id, json]) => [id, exactly(json)])),
        about,
      );
    }
  });
}
