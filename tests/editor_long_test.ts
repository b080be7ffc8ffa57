/**
 * Tests that an editor offers no internal member of a client, of its options or of what its calls return. The tag
 * `@internal` alone hides a member only on the site; `kv/client/internals.ts` and `kv/client/options.ts` say what does.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { join } from "node:path";
import ts from "npm:typescript@6.0.3";
import { declareTypes } from "../tools/npm.ts";
import { rootPath } from "../tools/targets.ts";

const clients = ["Clerk", "ShardClerk", "ShardController", "Lock", "Barrier", "CompactedError"];

/** The files whose members are checked. Those of lower layers, such as the `Clock` of a Clerk, are not. */
const clientFile = /\/kv\/(shards\/)?client\//;

/** A name that must be among the members, for each way to reach a type. */
const landmarks = ["put", "onReplay", "sessions", "isHeld", "isStale", "started", "concurrency", "attempt", "code"];

/** Finds the members that a program can reach from some types, through properties, parameters and results. */
class Members {
  readonly offered = new Set<ts.Symbol>();
  readonly #seen = new Set<ts.Type>();
  readonly #checker: ts.TypeChecker;

  constructor(checker: ts.TypeChecker) {
    this.#checker = checker;
  }

  visit(type: ts.Type): void {
    if (this.#seen.has(type)) return;
    this.#seen.add(type);
    if (type.isUnionOrIntersection()) return type.types.forEach((part) => this.visit(part));
    if (!(type.flags & ts.TypeFlags.Object)) return;
    const isReference = (type as ts.ObjectType).objectFlags & ts.ObjectFlags.Reference;
    if (isReference) this.#checker.getTypeArguments(type as ts.TypeReference).forEach((part) => this.visit(part));
    for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures()]) this.#visitCall(signature);
    for (const member of type.getProperties().filter(isOffered)) {
      this.offered.add(member);
      this.visit(this.#checker.getTypeOfSymbol(member));
    }
  }

  #visitCall(signature: ts.Signature): void {
    if (signature.getJsDocTags().some(isInternalTag)) return;
    for (const parameter of signature.parameters) this.visit(this.#checker.getTypeOfSymbol(parameter));
    this.visit(signature.getReturnType());
  }
}

function isInternalTag({ name }: ts.JSDocTagInfo): boolean {
  return name === "internal";
}

function isOffered({ name, declarations = [] }: ts.Symbol): boolean {
  return !name.startsWith("#") && declarations.some((declaration) => {
    const isHidden = ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier;
    return !isHidden && clientFile.test(declaration.getSourceFile().fileName);
  });
}

/** Whether a member has the tag, or belongs to a type that has it. */
function isInternal({ declarations = [] }: ts.Symbol): boolean {
  const nodes = declarations.flatMap((declaration) => [declaration, declaration.parent]);
  return nodes.some((node) => hasInternalTag(node));
}

function hasInternalTag(node: ts.Node): boolean {
  return node.getFullText().slice(0, node.getLeadingTriviaWidth()).includes("@internal");
}

function assertOnlyPublicMembers(entryPoint: string): void {
  const program = ts.createProgram([entryPoint], {
    strict: true,
    noEmit: true,
    allowImportingTsExtensions: true,
    module: ts.ModuleKind.Preserve,
    lib: ["lib.esnext.d.ts"],
    types: [],
  });
  const checker = program.getTypeChecker();
  const module = checker.getSymbolAtLocation(program.getSourceFile(entryPoint)!)!;
  const members = new Members(checker);
  for (const name of clients) {
    members.visit(checker.getTypeOfSymbol(checker.tryGetMemberInModuleExports(name, module)!));
  }

  const offered = [...members.offered];
  for (const landmark of landmarks) {
    assert(offered.some(({ name }) => name === landmark), `${landmark} was not reached`);
  }
  assertEquals([...new Set(offered.filter(isInternal).map(({ name }) => name))].sort(), []);
}

Deno.test("an editor offers no internal member of a client: the sources", () => {
  assertOnlyPublicMembers(join(rootPath, "kv/mod.ts"));
});

Deno.test("an editor offers no internal member of a client: the npm package", async () => {
  const directory = await Deno.makeTempDir();
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => Deno.remove(directory, { recursive: true }));
  await declareTypes(directory);
  assertOnlyPublicMembers(join(directory, "kv/mod.d.ts"));
});
