/** When a connection reuses the buffer of a frame. */
import { assert, assertEquals, assertStrictEquals } from "@std/assert";
import { MemorySocket } from "../../../raft/common/platform/memory.ts";
import { markReleasing } from "../../../raft/common/ports/releasing_socket.ts";
import { Connection } from "../../../raft/wire/connection.ts";
import { wireLimits } from "../../../raft/wire/limits.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { ScriptedSocket } from "./scripted_network.ts";

/** A connection whose socket holds every frame until the test releases it. */
function stalled({ isOwn = true } = {}) {
  const socket = new ScriptedSocket();
  const releases: (() => void)[] = [];
  socket.write = (bytes, release) => {
    socket.written.push(bytes);
    releases.push(release);
  };
  if (isOwn) markReleasing(socket);
  const connection = new Connection(socket, new ManualClock(), wireLimits, { frame() {}, closed() {} });
  const scratch = new Uint8Array(20_000);
  return { socket, releases, send: (byte: number) => connection.sendCopy(scratch.fill(byte)) };
}

Deno.test("frame buffers: a frame that a stalled socket holds is not overwritten, and a released one is reused", () => {
  const slow = stalled();
  const quick = stalled();
  slow.send(1);
  for (let byte = 2; byte < 10; byte++) {
    quick.send(byte);
    quick.releases.pop()!();
  }
  assert(slow.socket.written[0].every((byte) => byte === 1));
  assertEquals(new Set(quick.socket.written.map(({ buffer }) => buffer)).size, 1);
  assert(quick.socket.written.at(-1)!.every((byte) => byte === 9));
});

Deno.test("frame buffers: behind a long queue, a frame takes no more memory than its size", () => {
  const { socket, releases, send } = stalled();
  socket.queuedBytes = 256 * 1024;
  send(1);
  assertStrictEquals(socket.written[0].buffer.byteLength, 20_000);
  assertEquals(releases, [undefined]);
});

Deno.test("frame buffers: a program's socket, or its wrapper of a real one, gets one argument, and may keep it", () => {
  const [real] = MemorySocket.pair("127.0.0.1:1", () => {});
  const calls: unknown[][] = [];
  const { write } = real;
  real.write = (...args) => {
    calls.push(args);
    write.apply(real, args);
  };
  new Connection(real, new ManualClock(), wireLimits, { frame() {}, closed() {} }).sendCopy(new Uint8Array(20_000));
  assertEquals(calls.map((args) => args.length), [1]);
  const own = stalled({ isOwn: false });
  own.send(1);
  assertEquals(own.releases, [undefined]);
});
