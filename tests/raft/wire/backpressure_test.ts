/** Backpressure bounds the memory that a server uses for requests in flight and for unread replies. */
import { assert, assertEquals, assertLess, assertLessOrEqual } from "@std/assert";
import { realClock } from "../../../raft/common/ports/clock.ts";
import { DenoNetwork } from "../../../raft/common/platform/real_network.ts";
import { ManualClock } from "../../support/manual_clock.ts";
import { FrameAssembler, isPing } from "../../../raft/wire/frame.ts";
import { anonymousHello, encodeHello } from "../../../raft/wire/hello.ts";
import { decodeCall, encodeCall, readAnyBody } from "../../../raft/wire/rpc.ts";
import { RpcClient } from "../../../raft/wire/rpc_client.ts";
import { EchoServer, readToEnd } from "./echo_server.ts";
import { until } from "../../support/until.ts";
import { slow } from "../../support/slow.ts";
import { pushChunk } from "./push_chunk.ts";

const clientHello = encodeHello({ ...anonymousHello, clusterName: "balsa" });

/** Maximum number of bytes that the server reads at once. */
const readBufferBytes = 256 * 1024;

/** No time slice ends on this clock. That would also pause reading, and a paused server stops at 3/4 of its limits. */
const stoppedClock = (): ManualClock => new ManualClock();

slow.test("backpressure: the server stops reading at the limit of requests in flight, and resumes when they are answered", async () => {
  const waiting: (() => void)[] = [];
  const maxInflightRequests = 50;
  await using server = await EchoServer.start({
    clock: stoppedClock(),
    limits: { maxInflightRequests },
    handler: (request, respond) => {
      if (typeof request === "string") waiting.push(() => respond(null));
      else respond(request);
    },
  });
  const requestBytes = 1_000;
  const total = 10_000;
  const client = await RpcClient.connect(new DenoNetwork(), server.listener.address, {
    clock: realClock,
    timeoutMs: 5_000,
  });
  let answered = 0;
  for (let call = 0; call < total; call++) client.call("x".repeat(requestBytes), () => answered++);
  await until(() => waiting.length >= maxInflightRequests);
  for (let call = 0; call < 20; call++) await server.expectHonestService();
  const maxWaiting = maxInflightRequests + 2 * readBufferBytes / requestBytes;
  assertLessOrEqual(waiting.length, maxWaiting);
  while (answered < total) {
    assertLessOrEqual(waiting.length, maxWaiting);
    for (const answer of waiting.splice(0)) answer();
    await until(() => waiting.length > 0 || answered === total);
  }
  client.close();
});

slow.test("backpressure: the bytes of requests in flight are limited too", async () => {
  let received = 0;
  const waiting: (() => void)[] = [];
  await using server = await EchoServer.start({
    clock: stoppedClock(),
    limits: { maxInflightBytes: 1_000_000 },
    handler: (request, respond) => {
      if (typeof request === "string") {
        received++;
        waiting.push(() => respond(null));
      } else respond(request);
    },
  });
  const client = await RpcClient.connect(new DenoNetwork(), server.listener.address, {
    clock: realClock,
    timeoutMs: 5_000,
  });
  for (let call = 0; call < 100; call++) client.call("x".repeat(100_000), () => {});
  await until(() => received >= 10);
  for (let call = 0; call < 20; call++) await server.expectHonestService();
  // The tenth request reaches the limit, and the server finishes the read that completed it.
  assertLessOrEqual(received, 10 + Math.floor(readBufferBytes / 100_000));
  while (received < 100) {
    for (const answer of waiting.splice(0)) answer();
    await until(() => waiting.length > 0);
  }
  client.close();
});

/** Starts a server on a manual clock that answers any string with the same 100 kB string. */
async function serverOfLargeReplies(clock: ManualClock): Promise<{ server: EchoServer; served: () => number }> {
  let served = 0;
  const large = "y".repeat(100_000);
  const server = await EchoServer.start({
    clock,
    limits: { maxQueuedReplyBytes: 1_000_000, maxInflightRequests: 20 },
    handler: (request, respond) => {
      if (typeof request === "string") {
        served++;
        respond(large);
      } else respond(request);
    },
  });
  return { server, served: () => served };
}

/** Reads until the reply to `lastId` arrives. Returns the ids of the replies, in the order of their arrival. */
async function readRepliesUpTo(raw: Deno.TcpConn, lastId: number): Promise<number[]> {
  const ids: number[] = [];
  let hasHello = false;
  const frames = new FrameAssembler(2 ** 20);
  const receive = (item: Uint8Array, isOwn: boolean): void => {
    if (!hasHello) hasHello = true;
    else if (!isPing(item)) ids.push(decodeCall(item, isOwn, () => readAnyBody).correlationId);
  };
  const buffer = new Uint8Array(256 * 1024);
  while (!ids.includes(lastId)) {
    const count = await raw.read(buffer);
    assert(count !== null, "the connection has ended");
    assertEquals(pushChunk(frames, buffer.subarray(0, count), receive), null);
  }
  // A progress notice has the id 0.
  return ids.filter((id) => id !== 0);
}

/** Writes all bytes as fast as the other side accepts them. Resolves early if the other side disconnects. */
async function floodWith(raw: Deno.TcpConn, bytes: Uint8Array): Promise<void> {
  try {
    for (let written = 0; written < bytes.length;) written += await raw.write(bytes.subarray(written));
  } catch {
    // Disconnected.
  }
}

slow.test("backpressure: a client that never reads costs the server little memory, and is eventually disconnected", async () => {
  const clock = new ManualClock();
  const { server: running, served } = await serverOfLargeReplies(clock);
  await using server = running;
  const raw = await server.connectRaw();
  await raw.write(clientHello);
  const requests = 50_000;
  const calls = Array.from({ length: requests }, (_, id) => new Uint8Array(encodeCall(id + 1, "x".repeat(500))));
  const flood = await new Blob(calls).bytes();
  const before = Deno.memoryUsage();
  const flooding = floodWith(raw, flood);
  let previous = 0;
  let steadyPolls = 0;
  await until(() => {
    clock.advanceNow(5);
    steadyPolls = served() > 0 && served() === previous ? steadyPolls + 1 : 0;
    previous = served();
    return steadyPolls >= 50;
  });
  // The client has requested 5 GB of replies. The kernel buffers a few megabytes of them, and the server buffers
  // another megabyte. Then the server stops reading.
  assertLess(served(), 1_000);
  const after = Deno.memoryUsage();
  assertLess(after.rss - before.rss, 200 * 2 ** 20);
  await server.expectHonestService();
  assertEquals(server.listener.connectionCount, 2);
  for (let second = 0; second < 31; second++) {
    clock.advanceNow(1_000);
    await server.expectHonestService();
  }
  await until(() => server.listener.connectionCount === 1);
  await flooding;
  raw.close();
});

Deno.test("backpressure: a client that reads late receives all replies", async () => {
  const clock = new ManualClock();
  const { server: running, served } = await serverOfLargeReplies(clock);
  await using server = running;
  const raw = await server.connectRaw();
  await raw.write(clientHello);
  const requests = 300;
  for (let id = 1; id <= requests; id++) await raw.write(encodeCall(id, "x".repeat(500)));
  await until(() => served() > 20);
  let isReading = true;
  // Advance the clock on each turn of the event loop while the client reads.
  const ticking = until(() => {
    clock.advanceNow(5);
    return !isReading;
  });
  const answered = await readRepliesUpTo(raw, requests).finally(() => isReading = false);
  await ticking;
  assertEquals(served(), requests);
  assertEquals(answered, Array.from({ length: requests }, (_, at) => at + 1));
  await server.expectHonestService();
  raw.close();
});

slow.test("backpressure: an oversized reply closes the connection", async () => {
  await using server = await EchoServer.start({
    handler: (request, respond) => respond(request === "large" ? new Uint8Array(9 * 2 ** 20) : request),
  });
  const raw = await server.connectRaw();
  await raw.write(clientHello);
  await raw.write(encodeCall(1, "large"));
  assertLess((await readToEnd(raw)).length, 100);
  raw.close();
  await server.expectHonestService();
});
