/** A directory without a recorded kind is recognized by its first command, which may be any command. */
import { assertEquals } from "@std/assert";
import type { Entry } from "../../../raft/core/types.ts";
import { kindsOfEntry } from "../../../raft/legacy/machine_kind.ts";
import { type CborValue, encodeCbor } from "../../../raft/common/encoding/cbor.ts";

Deno.test("the commands of a store and of a program are told apart, also those without arguments", () => {
  const bytes = new Uint8Array(1);
  const table: [name: string, command: CborValue, kinds: string[]][] = [
    ["countMemory", [25], ["store"]],
    ["putIfVersion", [3, "key", bytes, 0], ["store"]],
    ["put of a string", [1, "key", "value"], ["store"]],
    ["put of bytes, or a call", [1, "key", bytes], ["store", "program"]],
    ["initialize", [0, bytes], ["program"]],
    ["prepare", [3], ["program"]],
  ];
  for (const [name, command, kinds] of table) {
    const data = encodeCbor([2, 1, 1, 1, [null, command]]);
    const entry: Entry = { kind: "command", index: 1, term: 1, clusterTimeMs: 0, data };
    assertEquals<readonly string[]>(kindsOfEntry(entry), kinds, name);
  }
});
