/** Installed libraries compare objects of the state correctly. A hidden method causes a warning, whose advice works. */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { isDeepStrictEqual } from "node:util";
import { dequal } from "npm:dequal@2.0.3";
import fastDeepEqual from "npm:fast-deep-equal@3.1.5";
import { MemoryPlatform, replicate, ReplicatedMap, StateError } from "../../mod.ts";

const item = { sku: 1 };
const state = () => ({ item: { ...item }, items: new ReplicatedMap([["a", { ...item }]]) });
type State = ReturnType<typeof state>;

const warned: Record<string, (state: State) => boolean> = {
  inTry(state) {
    try {
      // deno-lint-ignore no-prototype-builtins
      return state.item.hasOwnProperty("sku");
    } catch {
      return false;
    }
  },
};

const correct: Record<string, (state: State) => boolean> = {
  withFastDeepEqual: (state) => fastDeepEqual(state.item, item) && fastDeepEqual(item, state.item),
  withDequal: (state) => dequal(state.item, item) && dequal(item, state.item),
  inMap: (state) => dequal(state.items.get("a"), item) && fastDeepEqual(state.items.get("a"), item),
  different: (state) => !dequal(state.item, { sku: 2 }) && !fastDeepEqual(state.item, { sku: 2 }),
  strict: (state) => isDeepStrictEqual(state.item, item) && isDeepStrictEqual(state.items.get("a"), item),
  cloned: (state) => fastDeepEqual(structuredClone(state.item), item),
  clonedFromMap: (state) => dequal(structuredClone(state.items.get("a")), item),
  own: (state) => Object.hasOwn(state.item, "sku"),
  // deno-lint-ignore no-prototype-builtins
  repeated: (state) => state.item.hasOwnProperty("sku"),
};

function guarded(state: State): boolean {
  if (!dequal(state.item, item)) throw new Error("conflict");
  return true;
}

Deno.test("replicate: libraries compare correctly, and a hidden method causes one warning", async () => {
  const warnings: string[] = [];
  using _warn = stub(console, "warn", (line: string) => void warnings.push(line));
  const commands: typeof correct = { ...warned, ...correct, guarded };
  const node = { listen: "127.0.0.1:0", dataDir: "data", platform: new MemoryPlatform(), onEvent() {} };
  await using app = await replicate({ ...node, state, commands });

  for (const name of Object.keys(correct)) assertEquals(await app.call[name]!(), true, name);
  assertEquals(warnings, []);
  for (const name of Object.keys(warned)) {
    await app.call[name]!();
    await app.call[name]!();
    assertEquals(warnings.length, 1, name);
    assertMatch(warnings.pop()!, new RegExp(`${name}\\(\\) read "hasOwnProperty".*Object.hasOwn`));
  }
  assertEquals([await app.call.guarded!(), await app.read((state) => dequal(state.item, item))], [true, true]);
  // The library might be looking up the argument as a key.
  await assertRejects(() => app.call.guarded!("constructor"), StateError, 'Cannot read "constructor"');
});
