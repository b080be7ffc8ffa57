/**
 * Checks that the generators of random calls cover what the tables in `generators.ts` claim: the runs of the first few
 * seeds call every method, and the servers receive every operation and query.
 */
import { assertEquals } from "@std/assert";
import { operations } from "../../../kv/operations/mod.ts";
import { queries } from "../../../kv/operations/queries.ts";
import { PackedLeaf } from "../../../kv/state/packed/packed_leaf.ts";
import { Slab } from "../../../kv/state/packed/slab.ts";
import { collectionKinds } from "./generators.ts";
import { runOperations } from "./operations.ts";
import { publicMethods } from "./public_methods.ts";

/** Wraps the method `key`, which `owner` has or inherits, so that the result of each call is passed to `onReturn`. */
function spy(owner: object, key: string | symbol, onReturn: (result: unknown) => void): Disposable {
  const own = Object.getOwnPropertyDescriptor(owner, key);
  const original = Reflect.get(owner, key);
  function value(this: unknown, ...args: unknown[]): unknown {
    const result: unknown = Reflect.apply(original, this, args);
    onReturn(result);
    return result;
  }
  Object.defineProperty(owner, key, { value, configurable: true, writable: true });
  return {
    [Symbol.dispose](): void {
      if (own === undefined) Reflect.deleteProperty(owner, key);
      else Object.defineProperty(owner, key, own);
    },
  };
}

Deno.test("operations scenario: six seeds reach every public method, operation and query, and the store's slabs", async () => {
  const unused = new Set<string>();
  using spies = new DisposableStack();
  for (const { name, prototype, key } of publicMethods()) {
    unused.add(name);
    spies.use(spy(prototype, key, () => unused.delete(name)));
  }
  for (const [name, shape] of Object.entries({ operations, queries })) {
    for (const { kind } of shape.definitions) if (!collectionKinds.includes(kind)) unused.add(`${name}.${kind}`);
    spies.use(spy(shape, "read", (item) => unused.delete(`${name}.${(item as { kind: string }).kind}`)));
  }
  for (
    const [owner, methods] of [[PackedLeaf, ["split", "concat"]], [Slab, ["pin", "beginOverwrite", "retire"]]] as const
  ) {
    for (const method of methods) {
      unused.add(method);
      spies.use(spy(owner.prototype, method, () => unused.delete(method)));
    }
  }
  for (let seed = 1; seed <= 6; seed++) {
    const { violation } = await runOperations(seed);
    assertEquals(violation, null, `replay: deno task sim --seed ${seed} --trace --focus operations`);
  }
  assertEquals([...unused], []);
});

Deno.test("operations scenario: two runs of a seed are the same", async () => {
  for (const seed of [3, 7]) assertEquals((await runOperations(seed)).traceHash, (await runOperations(seed)).traceHash);
});
