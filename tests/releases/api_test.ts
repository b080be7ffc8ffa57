/**
 * Tests that the public API keeps the types of its releases. `api/compare.ts` has the rules.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { fileURLToPath, pathToFileURL } from "node:url";
import { gunzipSync } from "node:zlib";
import { breakingChanges } from "./api/compare.ts";
import { readCheckout, readModules } from "./api/read.ts";
import type { Api } from "./api/types.ts";
import { archiveOf, comparedReleases } from "./releases.ts";
import { slow } from "../support/slow.ts";

/** Reading it takes seconds, and the quick run does not need it. */
let current: Promise<Api> | undefined;

for (const { name } of comparedReleases.filter(({ hasApi }) => hasApi)) {
  slow.test(`API of ${name}: no export, member, parameter or option is removed or narrowed`, async () => {
    const packed = await Deno.readFile(archiveOf(name, "api.json.gz"));
    const released: Api = JSON.parse(new TextDecoder().decode(gunzipSync(packed)));
    assert("@balsa/balsa typeof Clerk" in released.exports, "the recording is incomplete");
    current ??= readCheckout(fileURLToPath(new URL("../..", import.meta.url)));
    const changes = breakingChanges(released, await current);
    if (changes.length === 0) return;
    const shortest = changes.toSorted((left, right) => left.length - right.length).slice(0, 20);
    throw new Error(`Programs for ${name} can break in ${changes.length} places:\n${shortest.join("\n")}`);
  });
}

const example = `
export type Level = "strong" | "stale";
export interface Base { timeoutMs?: number }
export interface Options extends Base { level?: Level; keys: readonly string[]; onRetry?: (count: number) => void }
export interface Page<Item> { items: Item[]; state: "open" | "done" }
export type Prefixes<Rest, Fixed extends unknown[] = []> =
  Rest extends [infer Next, ...infer Tail] ? Prefixes<Tail, [...Fixed, Next]> | { fixed: Fixed } : never;
export class Client {
  #secret = 1;
  constructor(options: Pick<Options, "keys" | "timeoutMs">) {}
  static connect(address: string | URL): Client {}
  get size(): number {}
  list(prefix: string, options?: Options): Promise<Page<string>> {}
  close(): void {}
  send(value: unknown, onSent: (page: Page<string>) => void): void {}
  use<Key extends string>(hooks: Readonly<Record<string, () => unknown>>, periods: { [K in Key]?: number }): void {}
}`;

/** Edits of the example, each with one of the breaking changes that it causes, or with null if it is compatible. */
const edits: readonly (readonly [from: string, to: string, problem: string | null])[] = [
  ["level?: Level; ", "", "Options.level: was removed"],
  ["{ fixed: Fixed }", "{ other: Fixed }", "Prefixes<2>.fixed: was removed"],
  [" extends Base", "", "Options.timeoutMs: was removed"],
  [' | "stale"', "", 'Client.list(parameter 2).level: no longer includes "stale"'],
  ["level?:", "level:", "Client.list(parameter 2).level: is now required"],
  ["level?:", "limit: number; level?:", "Client.list(parameter 2).limit: is now required"],
  ["readonly string[]", "string[]", "Options.keys: no longer includes readonly"],
  ["count: number", "count: number | null", "Client.list(parameter 2).onRetry(parameter 1): may now be null"],
  [' | "timeoutMs"', "", "typeof Client.new(parameter 1).timeoutMs: was removed"],
  ["string | URL", "string", "typeof Client.connect(parameter 1): no longer includes URL"],
  [", options?: Options", "", "Client.list(parameter 2): was removed"],
  ["close()", "close(force: boolean)", "Client.close(parameter 1): is now required"],
  ["close()", "private close()", "Client.close: was removed"],
  ["size(): number", "size(): number | null", "Client.size: may now be null"],
  ["Page<string>", "Page<number>", "Client.list(result)<0>.items<0>: no longer includes string"],
  ["items:", "items?:", "Client.list(result)<0>.items: is now optional"],
  ["Page<Item>", "Page<Item extends string>", "Page<Item>: no longer includes unknown"],
  ["export type Level", "type Level", "example Level: was removed"],
  ["unknown>>", "unknown>> & { [K in Key]: unknown }", "Client.use(parameter 1).(mapped): is now required"],
  ["() => unknown", "() => string", "Client.use(parameter 1)<1>(result): no longer includes unknown"],
  ["{ [K in Key]?: number }", "Record<string, 1>", "Client.use(parameter 2)<0>: no longer includes number"],
  ["{ [K in Key]?: number }", "Record<Key, number>", "Client.use(parameter 2): no longer includes mapped"],
  [
    "send(value: unknown",
    "send<Type extends string>(value: Type",
    "Client.send(parameter 1): no longer includes unknown",
  ],
  [
    "send(value: unknown, onSent: (page: Page<string>) => void",
    "send<Sent extends Base>(value: unknown, onSent: Sent extends unknown ? (page: Sent) => void : never",
    "Client.send(parameter 2)(parameter 1).items: was removed",
  ],
  [
    "send(value: unknown, onSent: (page: Page<string>) => void",
    "send<Sent extends Page<string>>(value: unknown, onSent: Sent extends unknown ? (page: Sent) => void : never",
    null,
  ],
  [
    "send(value: unknown, onSent: (page: Page<string>) => void",
    "send<Sent extends Base>(value: unknown, onSent: [Sent] extends [never] ? unknown : (page: Sent) => void",
    "Client.send(parameter 2)(parameter 1).items: was removed",
  ],
  ["send(value: unknown", "send<Type = unknown>(value: Type", null],
  ["unknown>>", "void>> & ThisType<Base> & { [K in Key]?: unknown }", null],
  ["{ [K in Key]?: number }", "Record<string, number>", null],
  ["level?:", "limit?: number; level?:", null],
  [' | "stale"', ' | "stale" | number', null],
  [' | "done"', ' | "done" | "expired"', null],
  ["items:", "cursor: string; items:", null],
  ["count: number", "count: number, reason: string", null],
  ["close(): void", "flush(): void {} close(force?: boolean): number", null],
  ["options?: Options", "options?: Options & { limit?: number }", null],
  ["get size(): number {}", "readonly size: number;", null],
  ["Page<Item>", "Page<Item, Extra = never>", null],
];

Deno.test("API: removals and narrowings are found, and additions pass", async () => {
  const directory = await Deno.makeTempDir();
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => Deno.remove(directory, { recursive: true }));
  const apiOf = async (source: string): Promise<Api> => {
    await Deno.writeTextFile(`${directory}/mod.ts`, source);
    return readModules({ example: pathToFileURL(`${directory}/mod.ts`) });
  };
  const released = await apiOf(example);
  for (const [from, to, problem] of edits) {
    assert(example.includes(from), from);
    const changes = breakingChanges(released, await apiOf(example.replace(from, to)));
    if (problem === null) assertEquals(changes, [], `${from} became ${to}`);
    else assert(changes.includes(problem), `expected ${problem}, found: ${changes.join("; ")}`);
  }
});
