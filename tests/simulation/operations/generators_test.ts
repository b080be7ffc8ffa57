/** A new public method, operation or query needs a generator: add one to `generators.ts`. */
import { assertEquals } from "@std/assert";
import { operations } from "../../../kv/operations/mod.ts";
import { queries } from "../../../kv/operations/queries.ts";
import { collectionKinds, methodGenerators, operationGenerators, queryGenerators } from "./generators.ts";
import { publicMethods } from "./public_methods.ts";

Deno.test("operations scenario: every public method has a generator", () => {
  const generated = Object.entries(methodGenerators).flatMap(([owner, table]) =>
    Object.keys(table).map((method) => `${owner}.${method}`)
  );
  assertEquals(
    generated.sort(),
    publicMethods().map(({ name }) => name).sort(),
    "add the method to methodGenerators in generators.ts; a write belongs in clerkWrites in writes.ts, a read in clerkReads in reads.ts",
  );
});

Deno.test("operations scenario: every kind of operation and query has a generator", () => {
  const kindsOf = (definitions: readonly { readonly kind: string }[]): string[] =>
    definitions.map(({ kind }) => kind).filter((kind) => !collectionKinds.some((other) => other === kind)).sort();
  assertEquals(
    Object.keys(operationGenerators).sort(),
    kindsOf(operations.definitions),
    "add the operation to operationGenerators in generators.ts; a write to keys belongs in protocolWrites in writes.ts, and needs a case in model.ts",
  );
  assertEquals(
    Object.keys(queryGenerators).sort(),
    kindsOf(queries.definitions),
    "add the query to queryGenerators in generators.ts; a read of keys belongs in protocolReads in reads.ts",
  );
});
