/**
 * The baseline for an idle node, without Raft: a leader sends heartbeats to two followers, and they reply. Each of the
 * three is a process, started with the arguments `leader PORT PORT` or `follower PORT`.
 *
 * @module
 */
import { defaultTiming } from "../../raft/node/contracts/timing.ts";

/** The size of a heartbeat and of its reply in bytes, about the same as in Balsa. */
const messageBytes = 64;

async function answer(connection: Deno.TcpConn): Promise<void> {
  const buffer = new Uint8Array(4096);
  while (await connection.read(buffer) !== null) await connection.write(buffer.subarray(0, messageBytes));
}

async function runFollower(port: number): Promise<void> {
  for await (const connection of Deno.listen({ hostname: "127.0.0.1", port })) void answer(connection);
}

async function runLeader(ports: readonly number[]): Promise<void> {
  const followers = await Promise.all(ports.map((port) => Deno.connect({ hostname: "127.0.0.1", port })));
  const heartbeat = new Uint8Array(messageBytes);
  setInterval(
    () => followers.map((follower) => follower.write(heartbeat)),
    defaultTiming.tickMs * defaultTiming.heartbeatTicks,
  );
  await Promise.all(followers.map(async (follower) => {
    const buffer = new Uint8Array(4096);
    while (await follower.read(buffer) !== null) { /* Discard the reply. */ }
  }));
}

if (import.meta.main) {
  const [role, ...ports] = Deno.args;
  if (role === "leader") await runLeader(ports.map(Number));
  else await runFollower(Number(ports[0]));
}
