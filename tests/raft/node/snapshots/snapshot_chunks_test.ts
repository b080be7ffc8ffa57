/** The chunks between a program and storage. */
import { assertEquals } from "@std/assert";
import { chunksToSave } from "../../../../raft/node/snapshots/snapshot_chunks.ts";
import { sourceOf } from "../../../../raft/rsm/machine/state_machine.ts";
import { Cluster } from "../support/cluster.ts";

Deno.test("a chunk that the program changes later is saved as it was yielded", async () => {
  const chunks = [Uint8Array.of(1), Uint8ClampedArray.of(2)];
  const saved = await Array.fromAsync(chunksToSave(1, chunks, new AbortController().signal), (copy, at) => {
    chunks[at].fill(0);
    return copy.slice();
  });
  assertEquals(saved, [Uint8Array.of(1), Uint8Array.of(2)]);
});

Deno.test("a program's own storage may keep the chunks of a snapshot", async () => {
  await using cluster = await Cluster.start(1, { maxRaftState: 1_000 });
  const { journal, replica, storage } = await cluster.elect();
  const chunks = [Uint8Array.of(1, 2), Uint8Array.of(), Uint8Array.of(3), new Uint8Array(300).fill(4)];
  journal.snapshot = () => sourceOf(chunks);
  const saved = Promise.withResolvers<Uint8Array[]>();
  const save = storage.saveSnapshot.bind(storage);
  storage.saveSnapshot = async (snapshot, source) => {
    const kept = await Array.fromAsync(source);
    await save(snapshot, ReadableStream.from(kept));
    saved.resolve(kept);
  };
  await cluster.outcome(replica.submit("x".repeat(1_000)));
  const [_header, ...kept] = await cluster.outcome(saved.promise);
  assertEquals(kept, chunks);
});
