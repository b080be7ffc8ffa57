/** How much memory sockets hold for their reads. */
import { assertEquals } from "@std/assert";
import { ReadBuffer } from "../../../../raft/common/platform/read_buffer.ts";

/** Returns the size in KiB of a buffer after many reads have filled it. */
function flood(buffer: ReadBuffer): number {
  for (let read = 0; read < 10; read++) buffer.consumed(buffer.bytes.length);
  return buffer.bytes.length / 1024;
}

Deno.test("read buffer: 16 sockets get a large one each, until a short read or their close", () => {
  using stack = new DisposableStack();
  const [quiet, closed, ...busy] = Array.from({ length: 16 }, () => stack.use(new ReadBuffer()));
  const all = [quiet, closed, ...busy];
  assertEquals(all.map(flood), all.map(() => 256));
  assertEquals(new Set(all.map(({ bytes }) => bytes)).size, 16);
  const late = Array.from({ length: 3 }, () => stack.use(new ReadBuffer()));
  assertEquals(late.map(flood), [64, 64, 64]);
  quiet.consumed(5);
  closed[Symbol.dispose]();
  assertEquals([quiet.bytes.length / 1024, ...late.map(flood)], [64, 256, 256, 64]);
});
