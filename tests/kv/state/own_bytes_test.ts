/** Tests that a store keeps no bytes that somebody will overwrite, and writes to none that are not its own. */
import { assertEquals } from "@std/assert";
import { measureAll } from "../../../kv/state/encoded_value.ts";
import { EncodedEntry } from "../../../kv/state/entry.ts";
import { MeasuredKey } from "../../../kv/state/key_charges.ts";
import { Store } from "../../../kv/state/store.ts";
import { Utf8Text } from "../../../raft/common/encoding/utf8_text.ts";
import { setThresholds } from "../../support/thresholds.ts";

Deno.test("own bytes: an append to a value in its command's buffer leaves that buffer alone", () => {
  const command = Uint8Array.from({ length: 10_020 }, (_, at) => at % 251);
  const before = command.slice();
  const store = new Store();
  store.put("k", command.subarray(10, 10_010));
  store.append("k", Uint8Array.of(255));
  assertEquals(command, before);
  assertEquals(store.read("k").value, Uint8Array.from([...before.subarray(10, 10_010), 255]));
});

Deno.test("own bytes: a loaded value of any size survives the reuse of its frame", () => {
  for (const length of [10, 10_000]) {
    const frame = new Uint8Array(length).fill(0x61);
    const entries = [false, true].map((isBinary) => new EncodedEntry(frame, 0, length, isBinary, 1));
    measureAll(entries, frame);
    const store = new Store();
    store.load([new MeasuredKey("a"), new MeasuredKey("b")], entries);
    frame.fill(0);
    assertEquals(["a", "b"].map((key) => [...new Set<unknown>(store.read(key).value)]), [["a"], [0x61]]);
  }
});

Deno.test("own bytes: a leaf without a slab copies text that is in a command", () => {
  using _layout = setThresholds({ "kvEntry.smallStoreKeys": 0 });
  const command = new TextEncoder().encode("text");
  const store = new Store();
  store.put("k", new Utf8Text(command));
  command.fill(0);
  assertEquals(store.read("k").value, "text");
});
