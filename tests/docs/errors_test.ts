/**
 * `docs/errors.md` lists every published error class, and exactly the codes that each class can have.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import * as collections from "../../kv/collections/mod.ts";
import * as kv from "../../kv/mod.ts";
import * as mapreduce from "../../mapreduce/mod.ts";
import * as stable from "../../mod.ts";
import * as raft from "../../raft/mod.ts";
import * as testing from "../../raft/testing/mod.ts";

const root = new URL("../../", import.meta.url);
const page = await Deno.readTextFile(new URL("docs/errors.md", root));

Deno.test("docs/errors.md lists every published error class", () => {
  const classes = Object.entries({ ...stable, ...raft, ...kv, ...collections, ...mapreduce, ...testing })
    .filter(([, value]) => typeof value === "function" && value.prototype instanceof Error)
    .map(([name]) => name);
  assert(classes.includes("ClerkError"));
  const isListed = (name: string) => page.includes(`\`${name}\``) || page.includes(`## ${name}\n`);
  assertEquals(classes.filter((name) => !isListed(name)), [], "add these classes to docs/errors.md");
});

/** Returns the strings of a union type, or of a field's. Types do not exist at run time, so this reads the source. */
function membersOf(path: string, type: string): string[] {
  const source = Deno.readTextFileSync(new URL(path, root)).replace(/\/\*\*[^]*?\*\//g, "");
  const [, union] = new RegExp(`(?:export type ${type} =|readonly ${type}:)([^;]*);`).exec(source) ?? [];
  assert(union !== undefined, `${path} does not define ${type}`);
  return [...union.matchAll(/"(\w+)"/g)].map(([, member = ""]) => member);
}

const codes: Readonly<Record<string, () => string[]>> = {
  ClerkError: () => membersOf("kv/client/errors.ts", "ClerkErrorCode"),
  CollectionError: () => membersOf("kv/collections/errors.ts", "code"),
  CallError: () => membersOf("raft/rsm/service/client/contracts/call_error.ts", "CallErrorReason"),
  NotDoneError: () => [
    ...membersOf("raft/node/pending/errors.ts", "NotDoneReason"),
    ...membersOf("raft/core/message.ts", "RefusalReason"),
  ],
  UnknownOutcomeError: () => membersOf("raft/node/pending/errors.ts", "UnknownReason"),
  StorageError: () => membersOf("raft/common/ports/file_system.ts", "StorageErrorCode"),
};

for (const [name, defined] of Object.entries(codes)) {
  Deno.test(`docs/errors.md lists each code of ${name}`, () => {
    const section = page.split(/^## /m).find((text) => text.startsWith(`${name}\n`)) ?? "";
    const [_header, ...listed] = [...section.matchAll(/^\| (`[^|]+)/gm)]
      .flatMap(([, cell = ""]) => cell.match(/\w+/g) ?? []);
    assertEquals(listed.sort(), defined().sort(), `update the table of ${name} in docs/errors.md`);
  });
}
