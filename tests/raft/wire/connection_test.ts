/** The timeouts of a connection (handshake, pings, silence, idleness, slow frames), on a manual clock. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { CborError } from "../../../raft/common/encoding/cbor.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { Connection } from "../../../raft/wire/connection.ts";
import { pingFrame } from "../../../raft/wire/frame.ts";
import { wireLimits } from "../../../raft/wire/limits.ts";
import { microtasks, ScriptedSocket } from "./scripted_network.ts";

const terms = {
  maxFrameBytes: 1_000,
  keepaliveMs: 20_000,
  idleTimeoutMs: 600_000,
  frameTimeoutMs: 30_000,
  minBytesPerMs: 50,
};

/** A connection whose other side is controlled by the test. */
class Fixture {
  readonly clock: ManualClock;
  readonly socket = new ScriptedSocket();
  readonly items: string[] = [];
  readonly closeReasons: string[] = [];
  readonly connection: Connection;

  constructor(clock = new ManualClock()) {
    this.clock = clock;
    this.connection = new Connection(this.socket, clock, wireLimits, this.#handler("hello"));
  }

  /** Completes the handshake. */
  open(overrides: Partial<typeof terms> = {}): this {
    this.connection.open({ ...terms, ...overrides }, this.#handler("open"));
    return this;
  }

  #handler(phase: string): { frame(item: Uint8Array): void; closed(reason: string): void } {
    return {
      frame: (item) => {
        if (item[0] === 0xff) throw new CborError("Cannot decode a message: it is nonsense");
        this.items.push(`${phase} ${item.toHex()}`);
      },
      closed: (reason) => this.closeReasons.push(`${phase} ${reason}`),
    };
  }
}

const frame = Uint8Array.fromHex("0000000142");

Deno.test("connection: the handshake times out after five seconds, even if bytes keep arriving", async () => {
  const fixture = new Fixture();
  for (const byte of [0, 0, 1, 0]) {
    fixture.clock.advanceNow(1_000);
    fixture.socket.receive(Uint8Array.of(byte));
  }
  fixture.clock.advanceNow(999);
  assertEquals(fixture.socket.closeReason, null);
  fixture.clock.advanceNow(1);
  assertEquals(fixture.socket.closeReason, "no handshake within 5000 ms");
  await microtasks();
  assertEquals(fixture.closeReasons, ["hello no handshake within 5000 ms"]);
  assertEquals(fixture.clock.pendingTimers, 0);
});

Deno.test("connection: a first frame larger than 4 KiB closes the connection", () => {
  const fixture = new Fixture();
  fixture.socket.receive(Uint8Array.fromHex("00001001"));
  assertEquals(fixture.socket.closeReason, "it sent a frame of 4097 bytes: 4096 is the limit");
});

Deno.test("connection: a frame goes to the handler that is current when it arrives", () => {
  const fixture = new Fixture();
  fixture.socket.receive(frame);
  fixture.open();
  fixture.socket.receive(frame);
  assertEquals(fixture.items, ["hello 42", "open 42"]);
});

Deno.test("connection: a ping is sent when nothing has been sent for 20 s, and never while other frames are being sent", () => {
  const { clock, socket, connection } = new Fixture().open();
  for (let second = 0; second < 60; second++) {
    clock.advanceNow(1_000);
    socket.receive(pingFrame);
    connection.send(frame);
  }
  assert(socket.written.every((bytes) => bytes === frame));
  socket.written.length = 0;
  for (let second = 0; second < 60; second++) {
    clock.advanceNow(1_000);
    socket.receive(pingFrame);
  }
  assertEquals(socket.written, [pingFrame, pingFrame, pingFrame]);
});

Deno.test("connection: no ping is sent while the send queue is not empty", () => {
  const { clock, socket } = new Fixture().open();
  socket.queuedBytes = 100;
  clock.advanceNow(25_000);
  assertEquals(socket.written, []);
});

Deno.test("connection: closes after 40 s of silence; pings keep it open, but are not passed to the handler", async () => {
  const fixture = new Fixture().open();
  const { clock, socket } = fixture;
  for (let ping = 0; ping < 20; ping++) {
    clock.advanceNow(19_000);
    socket.receive(pingFrame);
  }
  clock.advanceNow(39_000);
  assertEquals(socket.closeReason, null);
  clock.advanceNow(6_000);
  assertMatch(socket.closeReason ?? "", /^nothing received for 4\d000 ms$/);
  await microtasks();
  assertEquals(fixture.items, []);
  assertEquals(fixture.closeReasons.length, 1);
  assertEquals(clock.pendingTimers, 0);
});

Deno.test("connection: the silence timeout does not run while reading is paused", () => {
  const { clock, socket, connection } = new Fixture().open();
  connection.setPaused(true);
  assert(socket.isPaused);
  clock.advanceNow(1_000_000);
  assertEquals(socket.closeReason, null);
  connection.setPaused(false);
  assert(!socket.isPaused);
  clock.advanceNow(39_000);
  assertEquals(socket.closeReason, null);
  clock.advanceNow(6_000);
  assertMatch(socket.closeReason ?? "", /^nothing received/);
});

Deno.test("connection: closes after receiving only pings for ten minutes", () => {
  const { clock, socket } = new Fixture().open();
  const passPinging = (ms: number): void => {
    for (let passed = 0; passed < ms; passed += 10_000) {
      clock.advanceNow(10_000);
      socket.receive(pingFrame);
    }
  };
  passPinging(590_000);
  socket.receive(frame);
  passPinging(590_000);
  assertEquals(socket.closeReason, null);
  passPinging(20_000);
  assertMatch(socket.closeReason ?? "", /^idle for 6\d\d000 ms$/);
});

Deno.test("connection: a frame times out after 30 s, even if its bytes keep trickling in", () => {
  const { clock, socket } = new Fixture().open();
  socket.receive(Uint8Array.fromHex("00000064"));
  for (let second = 0; second < 29; second++) {
    clock.advanceNow(1_000);
    socket.receive(Uint8Array.of(1));
  }
  assertEquals(socket.closeReason, null);
  for (let second = 0; second < 12; second++) {
    clock.advanceNow(1_000);
    socket.receive(Uint8Array.of(1));
  }
  assertEquals(socket.closeReason, "a frame took more than 30000 ms");
});

Deno.test("connection: the reported frame timeout includes the extra time for the bytes received", () => {
  const { clock, socket } = new Fixture().open();
  socket.receive(Uint8Array.fromHex("000003e8" + "01".repeat(500)));
  for (let second = 0; second < 45; second++) {
    clock.advanceNow(1_000);
    socket.receive(Uint8Array.of(1));
  }
  assertEquals(socket.closeReason, "a frame took more than 30010 ms");
});

Deno.test("connection: the frame timeout does not expire if each check finds a different incomplete frame", () => {
  const { clock, socket } = new Fixture().open();
  socket.receive(Uint8Array.fromHex("000000"));
  for (let second = 0; second < 120; second++) {
    clock.advanceNow(1_000);
    socket.receive(Uint8Array.fromHex("0142000000"));
  }
  assertEquals(socket.closeReason, null);
});

Deno.test("connection: an undecodable frame closes the connection, and the rest of the chunk is dropped", () => {
  const fixture = new Fixture().open();
  fixture.socket.receive(Uint8Array.fromHex("00000001ff0000000142"));
  assertMatch(fixture.socket.closeReason ?? "", /it sent an invalid frame: Cannot decode a message: it is nonsense/);
  assertEquals(fixture.items, []);
});

Deno.test("connection: an empty or oversized frame closes the connection", () => {
  for (const [bytes, reason] of [["00000000", /a frame of length 0/], ["000003e9", /a frame of 1001 bytes/]] as const) {
    const { socket } = new Fixture().open();
    socket.receive(Uint8Array.fromHex(bytes));
    assertMatch(socket.closeReason ?? "", reason);
  }
});

Deno.test("connection: once closed it neither sends nor receives, and its owner is notified once", async () => {
  const fixture = new Fixture().open();
  fixture.connection.close("enough", { flush: true });
  assert(!fixture.connection.isOpen);
  assert(fixture.socket.isFlushed);
  fixture.connection.send(frame);
  fixture.socket.receive(frame);
  fixture.connection.close("again");
  await microtasks();
  assertEquals(fixture.socket.written, []);
  assertEquals(fixture.items, []);
  assertEquals(fixture.closeReasons, ["open enough"]);
  assertEquals(fixture.clock.pendingTimers, 0);
});

Deno.test("connection: a close between the handshake and open() is reported to the new owner", async () => {
  const fixture = new Fixture();
  fixture.socket.hangUp();
  await microtasks();
  assertEquals(fixture.closeReasons, ["hello closed by the other side"]);
  fixture.open();
  await microtasks();
  assertEquals(fixture.closeReasons, ["hello closed by the other side", "open closed by the other side"]);
  assertEquals(fixture.clock.pendingTimers, 0);
});

Deno.test("connection: all connections share one timer, and each connection tracks its own timeouts", () => {
  const clock = new ManualClock();
  const [first, second] = [new Fixture(clock).open(), new Fixture(clock)];
  clock.advanceNow(4_000);
  second.open();
  assertEquals(clock.pendingTimers, 1);
  for (let second = 0; second < 36; second++) {
    clock.advanceNow(1_000);
    first.socket.receive(pingFrame);
  }
  assertEquals([first.socket.closeReason, second.socket.closeReason], [null, null]);
  clock.advanceNow(5_000);
  assertEquals([first.socket.closeReason, second.socket.closeReason], [null, "nothing received for 40000 ms"]);
  first.connection.close("done");
  assertEquals(clock.pendingTimers, 0);
  assertEquals(new Fixture(clock).open().socket.closeReason, null);
  assertEquals(clock.pendingTimers, 1);
});
