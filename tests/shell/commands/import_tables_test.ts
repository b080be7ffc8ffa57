/** Tables as people, spreadsheets and `scan` write them: what they mean, and which are refused as ambiguous. */
import { assert, assertEquals, assertRejects, assertThrows } from "@std/assert";
import type { ImportedKey } from "../../../shell/commands/import/entries.ts";
import type { ReadOptions } from "../../../shell/commands/import/dialect.ts";
import { Reading } from "../../../shell/commands/import/reading.ts";
import { Repeats } from "../../../shell/commands/import/repeats.ts";
import { CommandFailed } from "../../../shell/common/failure.ts";
import { renderPair } from "../../../shell/common/render.ts";
import { seededRandom } from "../../support/seeded_random.ts";
import { seeds } from "../../support/seeds.ts";
import { slow } from "../../support/slow.ts";

type Pair = readonly [key: string, value: string | Uint8Array];
type Options = Partial<ReadOptions>;

const noFlags: ReadOptions = {
  path: undefined,
  choices: {},
  format: null,
  separator: null,
  header: null,
  columns: null,
};

/** Reads a text that arrives in small blocks. */
async function read(text: string, options: Options = {}): Promise<{ pairs: Pair[]; remarks: readonly string[] }> {
  const bytes = new TextEncoder().encode(text);
  const blocks = async function* (): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < bytes.length; at += 501) yield bytes.subarray(at, at + 501);
  };
  const reading = new Reading({ ...noFlags, ...options }, new Repeats(1024));
  const entries = (await Array.fromAsync(reading.batches(blocks()))).flat() as ImportedKey[];
  return { pairs: entries.map(({ key, value }) => [key, value]), remarks: reading.reader?.remarks ?? [] };
}

const both = { color: "blue", size: "5" };

const ordinary: readonly (readonly [text: string, meaning?: Readonly<Record<string, string>>])[] = [
  ["color,blue\nsize,5\ncolor,blue"],
  ["color,blue\r\r\nsize,5\r\r\n"],
  ["color\tblue\r\r\nsize\t5\r\r\n"],
  ["Shop, Monday\nkey;value\ncolor;blue\nsize;5"],
  ["Name,Value\ncolor,blue\nsize,5"],
  ["name,key,value\nA,color,blue\nB,size,5"],
  [",key,value\n0,color,blue\n1,size,5"],
  ["Settings\n,\ncolor,blue\nsize,5"],
  ["# Monday\ncolor,blue\n# in cm\nsize,5"],
  ["# Monday, 9:00\nkey,value\ncolor,blue\nsize,5"],
  ["# value,key\nblue,color\n5,size"],
  ["color ; blue\nsize  ; 5"],
  ["key  ,value\ncolor,blue\nsize ,5"],
  ["key\t\tvalue\ncolor\tblue\nsize\t\t\t5"],
  ["color\tblue\t\r\nsize\t5\t\r\n"],
  ["Key\tValue\r\ncolor\tblue\r\nsize\t5\r\n"],
  ["Name\tValue\ncolor\tblue\nsize\t5\n"],
  ['"Name"\t"Value"\n"color"\t"blue"\n"size"\t"5"\n'],
  ["KEY\tVALUE\tNOTES\ncolor\tblue\tnew\nsize\t5\t\n"],
  ['"color"\t"blue"\n"size"\t"5"\n"color"\t"blue"'],
  ["```csv\nkey,value\ncolor,blue\nsize,5\n```"],
  ["| Key   | Value |\n|-------|------:|\n| color | blue  |\n| size  |     5 |"],
  ["milk\t1,20\ntea\t3,50", { milk: "1,20", tea: "3,50" }],
  ["milk;1,20\ntea;3", { milk: "1,20", tea: "3" }],
  ['milk;"1,20"', { milk: "1,20" }],
  ['a,"x\ty"\nb,1', { a: "x\ty", b: "1" }],
  ['pipe,5" wide\nrod,6"', { pipe: '5" wide', rod: '6"' }],
  ["a,1\nb, 2", { a: "1", b: " 2" }],
  ["name,Ada\n#fff,white", { name: "Ada", "#fff": "white" }],
  ["{u}/ada,1\n{u}/bob,2", { "{u}/ada": "1", "{u}/bob": "2" }],
  ['a\t"x\ny"\nb\t"1,20"', { a: "x\ny", b: "1,20" }],
  ['a\t"say ""hi"""\r\nb\t\r\n', { a: 'say "hi"', b: "" }],
  ['key,value\n--,--\n" ",', { "--": "--", " ": "" }],
  ['"""",\nb,1', { '"': "", b: "1" }],
  // No header, and no total.
  ["app/name,shop\napp/port,80\napp/size,5", { "app/name": "shop", "app/port": "80", "app/size": "5" }],
  ["Milch;1,20 €\nTee;3 €\nBrot;2 €", { Milch: "1,20 €", Tee: "3 €", Brot: "2 €" }],
  ["a,1\nb,2\nc,3", { a: "1", b: "2", c: "3" }],
  ["a,0\nb,0\nc,0\nd,0", { a: "0", b: "0", c: "0", d: "0" }],
  ["a,1\nb,2\ntotal,3\nz,9", { a: "1", b: "2", total: "3", z: "9" }],
  ["a,1\nb,2\ntotal,7", { a: "1", b: "2", total: "7" }],
  ["key,value\nmin,10\nmax,15\ntimeout,25", { min: "10", max: "15", timeout: "25" }],
  ["A1,500\nA2,700\nA3,1200", { A1: "500", A2: "700", A3: "1200" }],
  ["key,value\nstate,new\ntotal,", { state: "new", total: "" }],
  // A value that looks like a header.
  ["columns,id|name|value\nsize,5", { columns: "id|name|value", size: "5" }],
  ['a,"x\n\nkey,value\nb,2\n"\nc,3', { a: "x\n\nkey,value\nb,2\n", c: "3" }],
  // The output of `scan`.
  ["columns\tid,name,value", { columns: "id,name,value" }],
  ['{u}/ada\t{"a":1,"b":2}\nz\t"text"', { "{u}/ada": '{"a":1,"b":2}', z: '"text"' }],
  ['["users",1]\t x \nb\ty', { '["users",1]': " x ", b: "y" }],
  ["a\t1\nkey\tvalue\nz\t2", { a: "1", key: "value", z: "2" }],
  ["name\tada\nsize\t5", { name: "ada", size: "5" }],
  ["PORT=\t80", { "PORT=": "80" }],
];

Deno.test("import: reads tables as people save and type them", async () => {
  for (const [text, meaning = both] of ordinary) {
    const { pairs } = await read(text).catch((cause) => Promise.reject(new Error(text, { cause })));
    assertEquals(Object.fromEntries(pairs), meaning, text);
  }
});

/** A text, the reason of its refusal, and what it means with the flags that the refusal names. */
const ambiguous: readonly (readonly [text: string, problem: string, ...settled: [Options, Pair][]])[] = [
  ["milk;1,20", "line 1: the separator could be", [{ separator: ";" }, ["milk", "1,20"]]],
  ["a,x|y", 'could be "," or "|"', [{ separator: "|" }, ["a,x", "y"]]],
  [
    "Shop\n\nProduct,Price\nmilk,1",
    'line 3: "Product,Price" may be a header or data; give --header 3 or --header none',
    [{ header: 3 }, ["milk", "1"]],
  ],
  ["fruit,cost\nfig,1\nlime,2", "may be a header", [{ header: 0 }, ["fruit", "cost"]], [{ header: 1 }, ["fig", "1"]]],
  ["Obst\tPreis\nfeige\tteuer", "may be a header"],
  ["item\tprice\nmilk\t1", "may be a header"],
  ["key,translation\nhello,hallo", "may be a header"],
  ["Name,Wohnort\nAda,London", "may be a header"],
  ["By,Ada\nkey,value\na,1", "line 1: it may be a title or data", [{ header: 2 }, ["a", "1"]]],
  ["a;1\nkey,value\nb,2", "line 1: it may be a title or data", [{ header: 2 }, ["b", "2"]]],
  ["a,1\n\rb,2", "line 2: a carriage return may end a row or be data"],
  ['[["a","1"],["b","2"]]', 'it must be {"key"'],
  ["a,1\n\nname,value\nb,2", "line 1: it may be a title or data", [{ header: 0 }, ["a", "1"]]],
  ["a,1\nb,2\n\nkey,value\nc,3", "line 1: it may be a title or data", [{ header: 4 }, ["c", "3"]]],
  ["a,x\ty\nb,z\tw", 'could be tab or ","', [{ separator: "," }, ["a", "x\ty"]], [{ separator: "\t" }, ["a,x", "y"]]],
  ["key,value\nkey,value", "line 2: it repeats the header", [{ header: 1 }, ["key", "value"]]],
  ["Shop,\n,\na,1", 'line 1: "Shop," may be a title', [{ header: 0 }, ["Shop", ""]]],
  ["Artikel;Preis/kg\nMilch;1,20", 'line 1: "Artikel;Preis/kg" may be a header', [{ header: 1 }, ["Milch", "1,20"]]],
  ["Art.-Nr.;Preis 2024\nA;1 €\nB;offen\nC;2 €", "may be a header"],
  ["artikel\tpreis/kg\nbirne\t1\nfeige\t-\nmilch\t2", "may be a header"],
  ["商品,価格\n牛乳,120", "may be a header"],
  ["By,Ada\n\nkey,value\na,1", "line 1: it may be a title or data", [{ header: 3 }, ["a", "1"]]],
  ["key,value\n# a,b", "line 2: it may be a comment or data", [{ choices: { comments: "keep" } }, ["# a", "b"]]],
  [
    "# a,1\nb,2",
    "line 1: it may be a comment or data; give --skip comments or --keep comments",
    [{ choices: { comments: "keep" } }, ["# a", "1"]],
    [{ choices: { comments: "skip" } }, ["b", "2"]],
  ],
  ["# a,1", "may be a comment", [{ choices: { comments: "keep" } }, ["# a", "1"]]],
  ["# a\t1\nb\t2", "may be a comment", [{ format: "scan" }, ["# a", "1"]]],
  ["a, 1\nb, 2", "line 1: the spaces beside the separators", [{ choices: { spaces: "keep" } }, ["a", " 1"]]],
  ["key,value\na, 1", "line 2: the spaces beside the separators", [{ choices: { spaces: "skip" } }, ["a", "1"]]],
  [
    "name\tvalue\nsize\t5",
    "line 1: it may be data, or begin a table with a header",
    [{ format: "scan" }, ["name", "value"]],
    [{ format: "csv" }, ["size", "5"]],
  ],
  ["KEY\tVALUE", "it may be data, or begin a table", [{ format: "scan" }, ["KEY", "VALUE"]]],
  ['"a"\t"x"', "its quotes may be", [{ format: "scan" }, ['"a"', '"x"']], [{ format: "csv" }, ["a", "x"]]],
  ["ab,1\nc ,2", "the spaces beside the separators", [{ choices: { spaces: "keep" } }, ["ab", "1"]]],
  ["a\t;2", 'could be tab or ";"', [{ separator: ";" }, ["a\t", "2"]]],
  ["a\t1\n \t", "line 2: its white space may be a key"],
  ['{"a":1}\t', "it may be JSON", [{ format: "scan" }, ['{"a":1}', ""]]],
  ["id,name,value\n1,a,b", "which of", [{ columns: ["Name", "value"] }, ["a", "b"]]],
  ["sku,note,cost\na,b,1", "has 3 columns", [{ columns: ["sku", "cost"] }, ["a", "1"]]],
  ["a,b,1", "has 3 columns", [{ columns: ["3", "1"] }, ["1", "a"]]],
  ["a\tb\t1", "has 3 columns", [{ format: "scan" }, ["a", "b\t1"]]],
  ["key,value,ttl\na,1,60", 'the column "ttl" would be lost', [{ columns: ["1", "2"] }, ["a", "1"]]],
  ["key,value,\nsize,5,cm", "line 2: it has 3 columns"],
  ["key,value,notes\nmilk,1,20,", "line 2: it has 4 columns"],
  ["a,1\nb,2,cm", "line 2: it has 3 columns"],
  ["a\t1\nb\t2\tcm", "line 2: its second tab may be part of the value"],
  ["key,value\ncolor", "line 2: it has only 1 column"],
  ['a\t"x"', "its quotes may be", [{ format: "scan" }, ["a", '"x"']], [{ format: "csv" }, ["a", "x"]]],
  ["a\t0xff", "may be bytes", [{ format: "scan" }, ["a", Uint8Array.of(255)]], [{ format: "csv" }, ["a", "0xff"]]],
];

Deno.test("import: refuses an ambiguous table with its line, and flags settle it", async () => {
  for (const [text, problem, ...settled] of ambiguous) {
    await assertRejects(() => read(text), CommandFailed, problem, text);
    for (const [options, first] of settled) assertEquals((await read(text, options)).pairs[0], first, text);
  }
});

Deno.test("import: refuses a row that may be a total, and flags settle it", async () => {
  const tables = [
    "a,1\nb,2\ntotal,3",
    "a;1,20\nb;1.000,10 €\nYhteensä;1.001,30 €\n;\n",
    "a\t0.1\nb\t0.2\nsum\t0.3",
    "a,0.33\nb,0.33\nSumme:,0.67",
    "a,1\nb,2\nTOTAL,=SUM(B1:B2)",
    "a,1\nb,2\nTotal,3\nc,4",
    "a,1\nb,2\ntotal,",
    "a,12\nb,13\nRazem,25",
    "a,12\nb,13\ntotal 2026,25",
    "a,120\nb,13\nrazem,133",
  ];
  for (const text of tables) {
    await assertRejects(() => read(text), CommandFailed, "line 3: ", text);
    await assertRejects(() => read(text), CommandFailed, "or data; give --skip total or --keep total", text);
    const { pairs } = await read(text, { choices: { total: "keep" } });
    assertEquals((await read(text, { choices: { total: "skip" } })).pairs, pairs.toSpliced(2, 1), text);
    assertEquals(pairs.length, text.includes("c,4") ? 4 : 3, text);
  }
});

Deno.test("import: says which lines and columns of a table it has left out", async () => {
  assertEquals((await read("Shop\n# Monday\n\n,key,Notes,value\n0,a,b,c")).remarks, [
    'Skipped 1 line above the table, from "Shop"',
    "Columns that were not imported: notes; to import records, give --collection NAME",
    "Columns without a name that were not imported: 1",
  ]);
});

Deno.test("import: finds a repeated key among more keys than its table holds, and rereads no sorted file", () => {
  const pass = (repeats: Repeats, keys: readonly string[]): void =>
    keys.forEach((key, at) => repeats.add({ key, value: String(at) }, at + 1));
  const countPasses = (keys: readonly string[]): number => {
    const first = new Repeats(1024);
    pass(first, keys);
    return 1 + [...first.furtherPasses()].map((part) => pass(part, keys)).length;
  };
  const keys = Array.from({ length: 3_000 }, (_, at) => `k${at}`);
  assertEquals([countPasses(keys.slice(0, 800)), countPasses(keys.toSorted()), countPasses(keys)], [1, 1, 5]);
  for (const at of [0, 1, 2, 3, 1_500]) {
    assertThrows(() => countPasses([...keys, `k${at}`]), CommandFailed, `has another value on line ${at + 1};`);
  }
});

/** Makes random tables, and writes them in each form. */
class Writer {
  readonly #random: () => number;

  constructor(seed: number) {
    this.#random = seededRandom(seed);
  }

  pick<Item>(...items: readonly Item[]): Item {
    return items[Math.floor(this.#random() * items.length)] as Item;
  }

  /** Keys are distinct and sorted. Some tables are longer than the head from which the layout is found. */
  table(): [key: string, value: string][] {
    const plain = ["blue", "Ada", "5", "1.20", "é表", "a b"];
    const awkward = [",", ";", "|", "\t", '"', '""', "\n", "\r\n", "\r", " ", "# ", "\\", "{", "[", "key", '{"a":1}'];
    const parts = this.pick(plain, [...plain, this.pick(...awkward)], [...plain, ...awkward]);
    const text = (): string => Array.from({ length: this.pick(0, 1, 1, 2, 4) }, () => this.pick(...parts)).join("");
    const keys = Array.from({ length: this.pick(1, 2, 5, 20, 130) }, (_, at) => `${text()}k${at}`);
    return keys.sort().map((key) => [key, text()]);
  }

  csv(pairs: readonly (readonly [string, string])[], separator: string, hasHeader: boolean): string {
    const [quotesAll, isReversed, hasNotes] = [0, 1, 2].map(() => this.pick(true, false, false));
    const before = this.pick([], [], [""]);
    const after = this.pick([], [], ["", ""]);
    const cellOf = (text: string): string =>
      quotesAll || text.includes(separator) || /["\r\n]|^[\s#]|\s$/.test(text)
        ? `"${text.replaceAll('"', '""')}"`
        : text;
    const header = this.pick(["key", "value"], ["Key", "Value"], ["NAME", "VALUE"]);
    const rows = (hasHeader ? [header, ...pairs] : pairs).map((pair, at) => {
      const cells = hasHeader && isReversed ? pair.toReversed() : pair;
      const notes = hasHeader && hasNotes ? [at === 0 ? "Notes" : this.pick("", "seen, twice")] : [];
      return [...before, ...[...cells, ...notes].map(cellOf), ...after];
    });
    const padding = separator === "\t" ? "none" : this.pick("none", "none", "space", "aligned");
    const lines = rows.map((cells) =>
      padding === "aligned"
        ? cells.map((cell) => cell.padEnd(12)).join(`${separator} `)
        : cells.join(padding === "space" ? `${separator} ` : separator)
    );
    const above = this.pick(
      [],
      [],
      ["Shop", ""],
      [hasHeader ? `Shop${separator}` : "Shop", separator],
      ["# Monday"],
      [separator],
    );
    const empty = (): string[] => this.pick([], [], [], [], [""], [separator]);
    return this.#file([...above, ...lines.flatMap((line) => [line, ...empty()])]);
  }

  json(pairs: readonly (readonly [string, string])[]): string {
    const [keyName, valueName] = this.pick(["key", "value"], ["Key", "Value"], ["KEY", "value"]);
    const entries = pairs.map(([key, value]) => ({ [valueName]: value, [keyName]: key }));
    const whole = JSON.stringify(this.pick<unknown>(entries, Object.fromEntries(pairs)), null, this.pick(0, 2));
    const lines = this.pick(whole.split("\n"), entries.map((entry) => JSON.stringify(entry)));
    return this.#file(this.pick(lines, ["// Monday", ...lines], ["```json", ...lines, "```"]));
  }

  #file(lines: readonly string[]): string {
    const ending = this.pick("\n", "\r\n");
    return this.pick("", "\ufeff") + lines.join(ending) + ending;
  }
}

slow.test("import: a table that is written in any form is read back; without a header, it may ask for a flag", async () => {
  let headerless = 0;
  let refused = 0;
  for (const seed of seeds(300)) {
    const writer = new Writer(seed);
    const pairs = writer.table();
    const separator = writer.pick(",", ";", "\t", "|");
    const assertReads = async (text: string, options: Options = {}): Promise<void> => {
      const context = `seed ${seed}: ${JSON.stringify(text.slice(0, 400))}`;
      const found = await read(text, options).catch((error) => {
        error.message += `; ${context}`;
        throw error;
      });
      assertEquals(found.pairs, pairs, context);
    };
    // With tabs and in the order of `scan`, a header may be data.
    await assertReads(writer.csv(pairs, separator, true), separator === "\t" ? { format: "csv" } : {});
    await assertReads(writer.json(pairs));
    const withoutHeader: readonly (readonly [string, Options])[] = [
      [writer.csv(pairs, separator, false), { format: "csv", separator, header: 0, choices: { spaces: "skip" } }],
      [pairs.map(([key, value]) => `${renderPair(key, value)}\n`).join(""), { format: "scan" }],
    ];
    for (const [text, flags] of withoutHeader) {
      await assertReads(text, flags);
      // Where every line has a tab, that is the separator.
      const isTabbed = flags.format === "csv" && separator !== "\t" &&
        pairs.every((pair) => pair.join().includes("\t"));
      if (isTabbed) continue;
      headerless++;
      await assertReads(text).catch((error) => {
        if (!(error instanceof CommandFailed)) throw error;
        // The writer pads many tables, and starts many keys with "# ".
        if (!/--keep (?:spaces|comments)/.test(error.message)) refused++;
      });
    }
  }
  assert(refused < headerless / 8, `${refused} of ${headerless} were refused`);
});

slow.test("import: without flags, the output of scan gives the same keys, or is refused with the flag to give", async () => {
  const words = [
    "key",
    "name",
    "value",
    "Total",
    "a",
    "1",
    "2",
    "0x00",
    "sep=",
    "A=",
    "--",
    "# ",
    "//",
    "```",
    "\ufeff",
  ];
  const marks = ['"', '""', '"a"', '"a\\n"', " ", "\t", "\n", "\r", ",", ";", "|", "\\", "{", "[", "[]", '{"a":1}'];
  let imported = 0;
  const all = seeds(5_000);
  for (const seed of all) {
    const writer = new Writer(seed);
    const parts = Array.from({ length: writer.pick(2, 3, 8) }, () => writer.pick(...words, ...marks));
    const text = (): string =>
      Array.from({ length: writer.pick(0, 1, 1, 1, 2, 3) }, () => writer.pick(...parts)).join("");
    const keys = [...new Set(Array.from({ length: writer.pick(1, 2, 3, 6) }, () => text() || "k"))].sort();
    const pairs = writer.pick(keys, keys.toReversed()).map((key): Pair => [key, text()]);
    const output = pairs.map((pair) => `${renderPair(...pair)}\n`).join("");
    const found = await read(output).catch((error: Error) => error);
    if (found instanceof Error) {
      assert(/^Cannot import line \d+: .* --/s.test(found.message), `${found} in ${JSON.stringify(output)}`);
    } else {
      assertEquals(found.pairs, pairs, `seed ${seed}: ${JSON.stringify(output)}`);
      imported++;
    }
  }
  assert(imported > all.length / 2, `only ${imported} were imported`);
});
