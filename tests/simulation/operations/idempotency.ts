/**
 * Generators (functions that make random calls and check their results) for writes with idempotency keys. The model
 * executes such a write once, however often it is sent.
 *
 * @module
 */
import { Clerk } from "../../../kv/client/clerk.ts";
import { Violation } from "../checks/violation.ts";
import { leadersOnly } from "./administration.ts";
import type { Client, KeyedRequest, Send } from "./client.ts";
import { codeOf } from "./error_code.ts";
import { expectSame, type KeyOperation, type Result } from "./model.ts";

/** Clients with different tokens use the same idempotency keys, which must not affect each other. */
function nextKey(client: Client): string {
  return `${client.connection.token === undefined ? client.prefix : ""}request ${client.keyed.length}`;
}

function drawRequest({ args, random, model }: Client): readonly [KeyOperation, Send] {
  const [key, other] = [args.ownKey(), args.ownKey()];
  const compare = [{ key, absent: true }] as const;
  const then = [{ kind: "put", key, value: "created" }, { kind: "delete", key: other }] as const;
  const comparisons = [{ kind: "version", key, version: 0 }] as const;
  const requests: (readonly [KeyOperation, Send])[] = [
    [{ kind: "increment", key, by: 3 }, (clerk, options) => clerk.increment(key, 3, options)],
    [{ kind: "append", key, value: "1" }, (clerk, options) => clerk.append(key, "1", options)],
    [{ kind: "delete", key }, (clerk, options) => clerk.delete(key, options).then(Number)],
    [{ kind: "deletePrefix", prefix: key, limit: Infinity }, (clerk, options) => clerk.deletePrefix(key, options)],
    [
      { kind: "transaction", comparisons, then, else: [] },
      (clerk, options) => clerk.transaction({ compare, then }, options).then(Number),
    ],
  ];
  const { value = "" } = model.entry(key) ?? {};
  if (typeof value === "string" && value.length < 10_000) {
    requests.push([
      { kind: "putKeepingTtl", key, value: `${value}2` },
      async (clerk, options) => {
        const written = await clerk.update(key, (current) => `${current ?? ""}2`, options);
        expectSame(written, `${value}2`, "the result of update", "exactly-once");
      },
    ]);
  }
  return random.pick(requests);
}

/** Sends a request with short timeouts until it is answered, as a program does after "unknown". */
async function sendUntilAnswered(client: Client, send: Send, idempotencyKey: string): Promise<Result | void> {
  for (let timeoutMs = client.random.pick([1, 5, 1_000]);; timeoutMs *= 3) {
    const result = await send(client.clerk, { idempotencyKey, timeoutMs }).catch(failureOf);
    if (result !== "unknown" && result !== "timeout") return result;
    client.world.counters.add("keyed write retried");
  }
}

function failureOf(error: unknown): string {
  if (error instanceof Violation) throw error;
  return codeOf(error);
}

/** Repeats requests from a new Clerk, which has no session. Each must get its first result, and change nothing. */
export async function repeatRequests(client: Client, requests: readonly KeyedRequest[]): Promise<void> {
  await using clerk = new Clerk(client.world.addresses, client.connection);
  for (const { idempotencyKey, send, result } of requests) {
    let isReplayed = false;
    const again = await send(clerk, { idempotencyKey, onReplay: () => isReplayed = true }).catch(failureOf);
    expectSame([again, isReplayed], [result, true], `the repeat of ${idempotencyKey}`, "exactly-once");
  }
}

/** Makes a write with an idempotency key. Then repeats an earlier one, and tries its key for a different request. */
export async function keyedWrite(client: Client): Promise<void> {
  const { clerk, keyed, model, random } = client;
  const idempotencyKey = nextKey(client);
  const [operation, send] = drawRequest(client);
  await client.write(operation, async () => {
    const result = await sendUntilAnswered(client, send, idempotencyKey);
    keyed.push({ idempotencyKey, send, result });
    return result;
  });
  const earlier = random.pick(keyed);
  await repeatRequests(client, [earlier]);
  const reuse = clerk.put(client.args.ownKey(), "reused", { idempotencyKey: earlier.idempotencyKey });
  expectSame(await reuse.catch(codeOf), "idempotencyKeyReused", "the result of a reused key", "exactly-once");
  model.observe(await Array.fromAsync(clerk.scan({ prefix: client.prefix })), model.keys({ prefix: "" }));
}

/** Tries to use the idempotency keys of another access token. */
export function foreignOwner(client: Client): Promise<void> {
  if (client.connection.token !== undefined) client.args.expectRefusal("forbidden");
  const claim = { owner: "nobody", id: "", fingerprint: "", retentionMs: 1, usesReserve: false, isAttempt: false };
  return client.call(() => client.service.execute({ kind: "idempotent", ...claim, operations: [] }), () => {});
}

/** Lets an idempotency key expire. It must be refused for other requests during its retention time, and not forever. */
export async function expiringIdempotencyKey(client: Client): Promise<void> {
  const { simulation, addresses } = client.world;
  await leadersOnly({ kind: "expireIdempotencyKeys", limit: 1 })(client);
  const retentionMs = client.random.pick([1, 300]);
  await using clerk = new Clerk(addresses, { ...client.connection, idempotency: { retentionMs } });
  const options = { idempotencyKey: `${client.prefix}${client.unique()}` };
  const startMs = simulation.nowMs;
  // These keys never exist.
  await clerk.delete(`${options.idempotencyKey}a`, options);
  while (await clerk.delete(`${options.idempotencyKey}b`, options).catch(codeOf) === "idempotencyKeyReused") {
    await simulation.sleep(100);
  }
  // Timestamps are rounded to whole milliseconds.
  if (simulation.nowMs - startMs >= retentionMs - 2) return;
  throw new Violation("exactly-once", `an idempotency key was forgotten within its ${retentionMs} ms of retention`);
}
