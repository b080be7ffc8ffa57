import { assertEquals } from "@std/assert";
import { newestSnapshot } from "../../../raft/backup/sources.ts";

Deno.test("a backup that is abandoned after its header closes the snapshot's file", async () => {
  let isOpen = false;
  const storage = {
    newestSnapshot: { index: 5, term: 1 },
    async *readSnapshot() {
      isOpen = true;
      try {
        yield new Uint8Array(1);
      } finally {
        isOpen = false;
      }
    },
  };
  const chunks = newestSnapshot(storage);
  await chunks.next();
  assertEquals(isOpen, true);
  await chunks.return(null);
  assertEquals(isOpen, false);
});
