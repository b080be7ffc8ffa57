/** Libraries that need an inherited member of the state cause a warning, and what the warning advises works. */
import { assertEquals, assertMatch, assertRejects } from "@std/assert";
import { stub } from "@std/testing/mock";
import { isDeepStrictEqual } from "node:util";
import { dequal } from "npm:dequal@2.0.3";
import fastDeepEqual from "npm:fast-deep-equal@3.1.5";
import { CommandError, MemoryPlatform, replicate, ReplicatedMap } from "../../mod.ts";

const item = { sku: 1 };
const state = () => ({ item: { ...item }, items: new ReplicatedMap([["a", { ...item }]]) });
type State = ReturnType<typeof state>;

const warned: Record<string, (state: State) => boolean> = {
  withFastDeepEqual: (state) => fastDeepEqual(state.item, item),
  withDequal: (state) => dequal(state.item, item),
  inMap: (state) => dequal(state.items.get("a"), item),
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

Deno.test("replicate: a hidden inherited member causes one warning, whose advice works", async () => {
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
    assertMatch(warnings.pop()!, new RegExp(`${name}\\(\\) read "(constructor|hasOwnProperty)".*isDeepStrictEqual`));
  }
  await assertRejects(() => app.call.guarded!(), CommandError, "conflict");
  assertMatch(warnings.pop()!, /guarded\(\) read "constructor"/);
  await app.read((state) => dequal(state.item, item));
  assertMatch(warnings.pop()!, /selector read "constructor"/);
});
