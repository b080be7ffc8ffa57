/**
 * The contract suite for every {@link Network}, real or simulated.
 *
 * @module
 */
import { assert, assertEquals, assertRejects, assertStrictEquals } from "@std/assert";
import { Buffer } from "node:buffer";
import { ConnectionRefusedError, type Network, type Socket } from "../../../../raft/common/ports/network.ts";
import { asReleasing } from "../../../../raft/common/ports/releasing_socket.ts";

/** A network under test, and a way to advance its time. */
export interface NetworkHarness extends AsyncDisposable {
  /** The implementation. */
  readonly network: Network;
  /** An address to listen on. If its port is 0, each listener gets a different port. */
  readonly listenAddress: string;
  /** An address at which nothing ever listens. */
  readonly deadAddress: string;
  /** Lets time pass until `condition` holds. Rejects if it never holds. */
  until(condition: () => boolean): Promise<void>;
}

/** One end of a connection, with a record of its events. */
class End {
  readonly socket: Socket;
  /** All bytes that arrived. */
  received = new Uint8Array(0);
  readonly closeReasons: string[] = [];
  /** Whether the `closed` callback reported that the peer closed the connection cleanly. */
  isFinished = false;
  /** Called for each chunk, before it is recorded. */
  onData: (bytes: Uint8Array) => void = () => {};
  isRecording = true;

  constructor(socket: Socket) {
    this.socket = socket;
    let isHandedOver = true;
    socket.start({
      data: (bytes) => {
        assert(!isHandedOver, "data within the turn in which the socket was handed over");
        assertEquals(this.closeReasons, [], "data after closed");
        assertStrictEquals(bytes.constructor, Uint8Array, "a subclass of Uint8Array crossed the port");
        this.onData(bytes);
        if (!this.isRecording) return;
        const longer = new Uint8Array(this.received.length + bytes.length);
        longer.set(this.received);
        longer.set(bytes, this.received.length);
        this.received = longer;
      },
      closed: (reason, isFinished = false) => {
        assert(!isHandedOver, "closed within the turn in which the socket was handed over");
        this.closeReasons.push(reason);
        this.isFinished = isFinished;
      },
    });
    isHandedOver = false;
  }
}

/** Starts a listener that records the connections that it accepts. */
async function listen(harness: NetworkHarness): Promise<{ address: string; accepted: End[]; close(): void }> {
  const accepted: End[] = [];
  const listener = await harness.network.listen(harness.listenAddress, (socket) => {
    accepted.push(new End(socket));
  });
  return { address: listener.address, accepted, close: () => listener.close() };
}

/** Advances time until a promise settles, and returns its outcome. */
async function settle<Value>(harness: NetworkHarness, promise: Promise<Value>): Promise<Value> {
  let isSettled = false;
  const settled = promise.finally(() => isSettled = true);
  settled.catch(() => {});
  await harness.until(() => isSettled);
  return await settled;
}

/** A connection: its two ends, and the listener. */
async function connect(harness: NetworkHarness): Promise<{ near: End; far: End; listener: { close(): void } }> {
  const listener = await listen(harness);
  const near = new End(await settle(harness, harness.network.connect(listener.address)));
  await harness.until(() => listener.accepted.length === 1);
  const far = listener.accepted[0];
  assert(far !== undefined);
  return { near, far, listener };
}

/** Returns a sequence in which neighbouring bytes differ, so that a gap or a repetition is detected. */
function pattern(length: number, start = 0): Uint8Array {
  return Uint8Array.from({ length }, (_, at) => ((start + at) * 2_654_435_761) >>> 24);
}

/** Closes a connection and waits until both ends have reported it. */
async function hangUp(harness: NetworkHarness, near: End, far: End, listener: { close(): void }): Promise<void> {
  listener.close();
  near.socket.close("the test is over");
  await harness.until(() => near.closeReasons.length === 1 && far.closeReasons.length === 1);
}

type Check = (harness: NetworkHarness) => Promise<void>;

const checks: Record<string, Check> = {
  async "bytes arrive both ways, whole and in order"(harness) {
    const { near, far, listener } = await connect(harness);
    const sizes = [1, 4, 100, 5_000, 70_000, 1, 300_000];
    let total = 0;
    for (const size of sizes) {
      near.socket.write(pattern(size, total));
      far.socket.write(pattern(size, total));
      total += size;
    }
    await harness.until(() => near.received.length === total && far.received.length === total);
    assertEquals(near.received, pattern(total));
    assertEquals(far.received, pattern(total));
    await harness.until(() => near.socket.queuedBytes === 0 && far.socket.queuedBytes === 0);
    await hangUp(harness, near, far, listener);
  },

  async "bytes that were released may be overwritten, even while the reader is stalled"(harness) {
    const { near, far, listener } = await connect(harness);
    const socket = asReleasing(near.socket);
    assert(socket !== null);
    // More than the kernel's buffers hold.
    const frames = Array.from({ length: 100 }, (_, at) => new Uint8Array(at % 3 === 0 ? 5_000 : 200_000).fill(at + 1));
    const expected = frames.map((frame) => [frame[0], frame.length]);
    const runs: number[][] = [];
    far.isRecording = false;
    far.onData = (bytes) => {
      for (const byte of bytes) {
        if (byte === runs.at(-1)?.[0]) runs[runs.length - 1][1]++;
        else runs.push([byte, 1]);
      }
    };
    let released = 0;
    far.socket.setPaused(true);
    for (const frame of frames) {
      socket.write(frame, () => {
        frame.fill(0);
        released++;
      });
    }
    // A round trip the other way gives the writer time to fill the buffers.
    far.socket.write(pattern(1));
    await harness.until(() => near.received.length === 1);
    far.socket.setPaused(false);
    const totalOf = (all: number[][]) => all.reduce((sum, [, length]) => sum + length, 0);
    await harness.until(() => totalOf(runs) === totalOf(expected) && released === frames.length);
    assertEquals(runs, expected);
    await hangUp(harness, near, far, listener);
  },

  async "a Buffer arrives as a plain Uint8Array"(harness) {
    const { near, far, listener } = await connect(harness);
    near.socket.write(Buffer.from([1, 2, 3]));
    await harness.until(() => far.received.length === 3);
    await hangUp(harness, near, far, listener);
  },

  async "many writes over many turns keep their order"(harness) {
    const { near, far, listener } = await connect(harness);
    const turns = 300;
    for (let turn = 0; turn < turns; turn++) {
      near.socket.write(pattern(10, turn * 20));
      near.socket.write(pattern(10, turn * 20 + 10));
      if (turn % 10 === 0) await Promise.resolve();
    }
    await harness.until(() => far.received.length === turns * 20);
    assertEquals(far.received, pattern(turns * 20));
    await hangUp(harness, near, far, listener);
  },

  async "the handler may write from within its data callback"(harness) {
    const { near, far, listener } = await connect(harness);
    far.onData = (bytes) => far.socket.write(bytes.slice());
    near.socket.write(pattern(100_000));
    await harness.until(() => near.received.length === 100_000);
    assertEquals(near.received, pattern(100_000));
    await hangUp(harness, near, far, listener);
  },

  async "close is reported to each end exactly once, and never synchronously"(harness) {
    const { near, far, listener } = await connect(harness);
    near.socket.close("had enough");
    assertEquals(near.closeReasons, []);
    near.socket.close("again");
    near.socket.write(pattern(10));
    await harness.until(() => near.closeReasons.length > 0 && far.closeReasons.length > 0);
    far.socket.write(pattern(10));
    far.socket.close("too late");
    await hangUp(harness, near, far, listener);
    assertEquals(near.closeReasons, ["had enough"]);
    assertEquals(far.closeReasons.length, 1);
    assert(far.closeReasons[0] !== "" && far.closeReasons[0] !== "too late");
    assertEquals(far.received.length, 0);
  },

  async "close with flush delivers what was written before the close, and nothing that was written afterwards"(
    harness,
  ) {
    const { near, far, listener } = await connect(harness);
    far.onData = (bytes) => far.socket.write(bytes.slice());
    near.socket.write(pattern(400_000));
    near.socket.close("said it all", { flush: true });
    near.socket.write(pattern(10));
    await harness.until(() => far.closeReasons.length > 0 && near.closeReasons.length > 0);
    assertEquals(far.received, pattern(400_000));
    assertEquals(near.closeReasons, ["said it all"]);
    assertEquals(near.received.length, 0, "data after close");
    listener.close();
  },

  async "the handler may close the socket from within its data callback"(harness) {
    const { near, far, listener } = await connect(harness);
    far.onData = () => far.socket.close("no more");
    near.socket.write(pattern(10));
    await harness.until(() => far.closeReasons.length > 0 && near.closeReasons.length > 0);
    assertEquals(far.closeReasons, ["no more"]);
    listener.close();
  },

  async "a paused end receives nothing until it resumes, and then receives everything"(harness) {
    const { near, far, listener } = await connect(harness);
    far.socket.setPaused(true);
    near.socket.write(pattern(200_000));
    // Make round trips on a second connection. Meanwhile the bytes have enough time to reach the paused end.
    const beside = await connect(harness);
    beside.far.onData = (bytes) => beside.far.socket.write(bytes.slice());
    for (let trip = 1; trip <= 20; trip++) {
      beside.near.socket.write(pattern(1));
      await harness.until(() => beside.near.received.length === trip);
    }
    assertEquals(far.received.length, 0);
    far.socket.setPaused(false);
    await harness.until(() => far.received.length === 200_000);
    assertEquals(far.received, pattern(200_000));
    await hangUp(harness, beside.near, beside.far, beside.listener);
    await hangUp(harness, near, far, listener);
  },

  async "a paused end can be closed"(harness) {
    const { near, far, listener } = await connect(harness);
    far.socket.setPaused(true);
    near.socket.write(pattern(1_000));
    far.socket.close("not interested");
    await harness.until(() => far.closeReasons.length > 0 && near.closeReasons.length > 0);
    assertEquals(far.received.length, 0);
    listener.close();
  },

  async "isFinished is set only for the end whose peer closed the connection"(harness) {
    for (const flush of [false, true]) {
      const { near, far, listener } = await connect(harness);
      // TLS sends some bytes after its handshake. Wait until `near` has read them, because closing a socket with unread
      // bytes would reset the connection.
      far.socket.write(pattern(1));
      await harness.until(() => near.received.length === 1);
      near.socket.close("had enough", { flush });
      await harness.until(() => far.closeReasons.length > 0 && near.closeReasons.length > 0);
      assertEquals([near.isFinished, far.isFinished], [false, true]);
      listener.close();
    }
  },

  async "connecting to a dead address fails with ConnectionRefusedError"(harness) {
    await assertRejects(
      () => settle(harness, harness.network.connect(harness.deadAddress)),
      ConnectionRefusedError,
    );
  },

  async "connecting stops when it is aborted, before or during the attempt"(harness) {
    const listener = await listen(harness);
    const reason = new Error("changed my mind");
    const before = AbortSignal.abort(reason);
    const error = await assertRejects(() =>
      settle(harness, harness.network.connect(listener.address, { signal: before }))
    );
    assertStrictEquals(error, reason);
    const controller = new AbortController();
    const attempt = harness.network.connect(listener.address, { signal: controller.signal });
    controller.abort(reason);
    assertStrictEquals(await assertRejects(() => settle(harness, attempt)), reason);
    listener.close();
    for (const end of listener.accepted) await harness.until(() => end.closeReasons.length > 0);
  },

  async "an abort has no effect once the connection is established"(harness) {
    const listener = await listen(harness);
    const controller = new AbortController();
    const attempt = harness.network.connect(listener.address, { signal: controller.signal });
    const near = new End(await settle(harness, attempt));
    await harness.until(() => listener.accepted.length === 1);
    const far = listener.accepted[0];
    assert(far !== undefined);
    controller.abort(new Error("too late"));
    near.socket.write(pattern(10));
    await harness.until(() => far.received.length === 10);
    await hangUp(harness, near, far, listener);
  },

  async "an address can have only one listener"(harness) {
    const listener = await listen(harness);
    await assertRejects(() => settle(harness, harness.network.listen(listener.address, () => {})), Error);
    listener.close();
  },

  async "a closed listener keeps its connections open and accepts no new ones"(harness) {
    const listener = await listen(harness);
    const near = new End(await settle(harness, harness.network.connect(listener.address)));
    await harness.until(() => listener.accepted.length === 1);
    listener.close();
    listener.close();
    // Deno releases the port in the next turn of the event loop, which resets a connection that has arrived meanwhile.
    // Windows reports that reset only after `connect` has succeeded.
    const early = await settle(
      harness,
      harness.network.connect(listener.address).then((socket) => new End(socket), () => null),
    );
    await harness.until(() => early === null || early.closeReasons.length === 1);
    assertEquals(listener.accepted.length, 1);
    await assertRejects(() => settle(harness, harness.network.connect(listener.address)), Error);
    const far = listener.accepted[0];
    assert(far !== undefined);
    near.socket.write(pattern(10));
    await harness.until(() => far.received.length === 10);
    await hangUp(harness, near, far, listener);
    const again = await settle(harness, harness.network.listen(listener.address, () => {}));
    assertEquals(again.address, listener.address);
    again.close();
  },

  async "a hundred connections do not mix up their data"(harness) {
    const listener = await listen(harness);
    const near = await settle(
      harness,
      Promise.all(
        Array.from({ length: 100 }, async (_, at) => {
          const end = new End(await harness.network.connect(listener.address));
          end.socket.write(pattern(100, at));
          return end;
        }),
      ),
    );
    await harness.until(() => listener.accepted.length === 100);
    const isComplete = (end: End): boolean => end.received.length === 100;
    await harness.until(() => listener.accepted.every(isComplete));
    for (const far of listener.accepted) far.socket.write(far.received);
    await harness.until(() => near.every(isComplete));
    for (const [at, end] of near.entries()) assertEquals(end.received, pattern(100, at));
    listener.close();
    for (const end of near) end.socket.close("the test is over");
    await harness.until(() => [...near, ...listener.accepted].every((end) => end.closeReasons.length === 1));
  },
};

/** Runs the suite on an implementation. `create` makes a fresh harness for each test. */
export function networkContract(name: string, create: () => NetworkHarness | Promise<NetworkHarness>): void {
  for (const [title, check] of Object.entries(checks)) {
    Deno.test(`${name}: ${title}`, async () => {
      await using harness = await create();
      await check(harness);
    });
  }
}
