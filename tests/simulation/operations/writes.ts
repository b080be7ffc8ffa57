/**
 * Generators that write keys, either through the Clerk or by sending protocol requests directly. A generator is a
 * function that makes random calls and checks their results.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { ClerkError } from "../../../kv/client/errors.ts";
import type { TransactionStep, TransactionWrite } from "../../../kv/client/options.ts";
import {
  deletedKeysPerCommand,
  largestNumber,
  maxDeletedKeys,
  maxKeyTtlMs,
  maxResultEntries,
  maxTransactionOperations,
} from "../../../kv/limits.ts";
import type { TransactionResult } from "../../../kv/state/results.ts";
import type { Outcome } from "../../../kv/state/store.ts";
import type { Step, WriteStep } from "../../../kv/operations/steps.ts";
import type { AsSent } from "../../support/operations.ts";
import type { Branches, Comparison, Transaction } from "../../../kv/operations/transaction.ts";
import type { Client, Generator } from "./client.ts";
import { dayMs, expectSame, type KeyOperation, type Result } from "./model.ts";
import { asClerkReads } from "./reads.ts";

/** Returns the number that an outcome carries, or the name of its failure. */
export function resultOf(outcome: Outcome): Result {
  if (typeof outcome === "number") return outcome;
  return "reason" in outcome ? outcome.reason : outcome.kind;
}

/** Executes an operation through the protocol. */
export function execute(client: Client, operation: KeyOperation): Promise<void> {
  return client.write(operation, () => client.service.execute(operation).then(resultOf));
}

/** Returns the id of one of the client's leases, or the largest possible id, which no cluster ever issues. */
export function drawLease({ args, model, random }: Client): number {
  args.needsAllKeys();
  return random.pick([...model.leases, largestNumber]);
}

function drawTtl({ args }: Client): number {
  return args.integer([dayMs, 2 * dayMs, maxKeyTtlMs]);
}

const draw = {
  put: ({ args }: Client) => ({ kind: "put", key: args.key(), value: args.value() } as const),
  append: ({ args }: Client) => ({ kind: "append", key: args.key(), value: args.value() } as const),
  delete: ({ args }: Client) => ({ kind: "delete", key: args.key() } as const),
  increment: ({ args }: Client) =>
    ({ kind: "increment", key: args.key(), by: args.integer([1, 0, -3, largestNumber, -largestNumber]) }) as const,
  putWithLease: (client: Client) => ({ ...draw.put(client), kind: "putWithLease", lease: drawLease(client) } as const),
  putWithTtl: (client: Client) => ({ ...draw.put(client), kind: "putWithTtl", ttlMs: drawTtl(client) } as const),
  putKeepingTtl: (client: Client) => ({ ...draw.put(client), kind: "putKeepingTtl" } as const),
  incrementWithTtl: (client: Client) =>
    ({ ...draw.increment(client), kind: "incrementWithTtl", ttlMs: drawTtl(client) }) as const,
  expire: (client: Client) => ({ kind: "expire", key: client.args.key(), ttlMs: drawTtl(client) } as const),
  persist: ({ args }: Client) => ({ kind: "persist", key: args.key() } as const),
};

function drawWrite(client: Client): AsSent<WriteStep> {
  return client.random.pick(Object.values(draw))(client);
}

function drawStep(client: Client): Step {
  const { args, random } = client;
  if (random.chance(0.5)) return drawWrite(client);
  if (random.chance(0.5)) return { kind: "get", key: args.key() };
  const bound = (): string | null => random.chance(0.2) ? args.bound() : null;
  const selection = { prefix: args.prefix(), from: bound() ?? "", to: bound(), cursor: bound() };
  const limit = args.integer([1, 3, maxResultEntries]);
  return { kind: "range", ...selection, limit, reverse: random.chance(0.5), keysOnly: random.chance(0.3) };
}

/** Returns a write as a program spells it. */
function spelledWrite(drawn: WriteStep): TransactionWrite {
  const step = drawn as AsSent<WriteStep>;
  switch (step.kind) {
    case "putWithLease":
      return { ...step, kind: "put" };
    case "putKeepingTtl":
      return { ...step, kind: "put", keepTtl: true };
    case "incrementWithTtl":
      return { ...step, kind: "increment" };
    case "persist":
      return { ...step, kind: "expire", ttlMs: null };
    case "append":
      if (typeof step.value === "string") return step;
      return { kind: "append", key: step.key, bytes: Buffer.from(step.value).toString("hex") };
    default:
      return step;
  }
}

function spelledStep(step: Step): TransactionStep {
  if (step.kind !== "range") return step.kind === "get" ? step : spelledWrite(step);
  const { to, ...range } = step;
  return to === null ? range : { ...range, to };
}

/** Executes a write that may change the lifetime of its key, and checks that lifetime. */
async function writeAndCheckTtl(
  client: Client,
  step: AsSent<WriteStep>,
  run: () => Promise<Result | void>,
): Promise<void> {
  await client.write(step, run);
  if (client.model.entry(step.key) === undefined) return;
  client.model.observeTtl(step.key, await client.clerk.ttl(step.key) ?? 0);
}

/** Tests `update` or `updateJson`. Another write may come between the read and the write of the first attempt. */
async function update(client: Client, isJson: boolean): Promise<void> {
  const { args, clerk, model, random } = client;
  const key = args.ownKey();
  const parse = (text: string): unknown => isJson ? JSON.parse(text) : text;
  const interfere = (): Promise<void> => execute(client, { kind: "putKeepingTtl", key, value: `"${client.unique()}"` });
  if (model.entry(key) !== undefined) await interfere();
  let interferences = random.integer(3);
  const text = random.chance(0.2) ? null : `"${client.unique()}"`;
  const change = async (current: unknown): Promise<unknown> => {
    const { value } = model.entry(key) ?? {};
    expectSame(current, value === undefined ? null : parse(String(value)), "the value that update passes");
    if (interferences-- > 0) await interfere();
    return text === null ? null : parse(text);
  };
  const written = await (isJson ? clerk.updateJson(key, change) : clerk.update(key, change as () => Promise<string>));
  expectSame([written, interferences], [text && parse(text), -1], "the result of update, and its remaining retries");
  const step = text === null ? { kind: "delete", key } as const : { kind: "putKeepingTtl", key, value: text } as const;
  await writeAndCheckTtl(client, step, () => Promise.resolve());
}

async function drawVersion(client: Client, key: string): Promise<number> {
  const version = await client.versionOf(key);
  return client.args.integer([version, version, version + 1, 0]);
}

async function drawPutIfVersion(client: Client): Promise<Extract<KeyOperation, { kind: "putIfVersion" }>> {
  const put = draw.put(client);
  return { ...put, kind: "putIfVersion", version: await drawVersion(client, put.key) };
}

async function drawPutIfVersionWithTtl(
  client: Client,
): Promise<Extract<KeyOperation, { kind: "putIfVersionWithTtl" }>> {
  return { ...await drawPutIfVersion(client), kind: "putIfVersionWithTtl", ttlMs: drawTtl(client) };
}

/** Returns the options with which a Clerk sends a put. */
function optionsOf(put: KeyOperation): { lease?: number; ttlMs?: number } {
  return "lease" in put ? { lease: put.lease } : "ttlMs" in put ? { ttlMs: put.ttlMs } : {};
}

/** Only a collection compares records, and collections have a workload of their own. */
type PublicComparisons = { readonly comparisons: readonly Exclude<Comparison, { kind: "records" }>[] };

async function drawTransaction(client: Client): Promise<Omit<Transaction, "comparisons"> & PublicComparisons> {
  return { kind: "transaction", ...await drawBranches(client, drawWrite) };
}

async function drawBranches<Item extends Step>(
  client: Client,
  drawItem: (client: Client) => Item,
): Promise<Omit<Branches<Item | WriteStep>, "comparisons"> & PublicComparisons> {
  const { args, random, model } = client;
  const comparisons: PublicComparisons["comparisons"][number][] = [];
  for (let count = random.integer(3); count > 0; count--) {
    const key = args.key();
    if (random.chance(0.5)) comparisons.push({ kind: "version", key, version: await drawVersion(client, key) });
    else {
      // Two values of the maximum size do not fit into one call.
      const value = model.entry(key)?.value ?? "";
      comparisons.push({ kind: "value", key, value: value.slice(0, value.length > 10_000 ? 0 : undefined) });
    }
  }
  const writes = (): (Item | WriteStep)[] => Array.from({ length: random.integer(4) }, () => drawItem(client));
  const [then, otherwise] = [writes(), writes()];
  if (random.chance(0.02)) {
    args.expectRefusal("invalid");
    while (then.length <= maxTransactionOperations) then.push({ kind: "delete", key: client.prefix });
  }
  // A transaction without keys is not within any prefix, so an access token that is restricted to a prefix may not send
  // it.
  if (comparisons.length + then.length + otherwise.length === 0) args.needsAllKeys();
  return { comparisons, then, else: otherwise };
}

/** The write generators, by Clerk method. */
export const clerkWrites = {
  put(client) {
    const put = client.random.pick([draw.put, draw.putWithLease, draw.putWithTtl])(client);
    return client.write(put, () => client.clerk.put(put.key, put.value, optionsOf(put)));
  },
  putJson(client) {
    const key = client.args.key();
    const json = client.random.pick<unknown>([0, "", { "📁": ["\ud83d", null] }, [1n]]);
    if (Array.isArray(json)) client.args.expectRefusal("invalid");
    const value = Array.isArray(json) ? "" : JSON.stringify(json);
    return client.write({ kind: "put", key, value }, () => client.clerk.putJson(key, json));
  },
  append(client) {
    const append = draw.append(client);
    return client.write(append, () => client.clerk.append(append.key, append.value));
  },
  async putIfVersion(client) {
    const put = await client.random.pick([drawPutIfVersion, drawPutIfVersionWithTtl])(client);
    await client.write(put, async () => {
      const result = await client.clerk.putIfVersion(put.key, put.value, put.version, optionsOf(put));
      if (result.kind === "maybe") throw new ClerkError("unknown", "the result is maybe");
      return result.kind === "ok" ? result.version : result.kind;
    });
  },
  rename(client) {
    const [key, to] = [client.args.key(), client.args.key()];
    return client.write(
      { kind: "rename", key, to },
      async () => await client.clerk.rename(key, to) ? undefined : "noKey",
    );
  },
  delete(client) {
    const deletion = draw.delete(client);
    return client.write(deletion, () => client.clerk.delete(deletion.key).then(Number));
  },
  deletePrefix(client) {
    const prefix = client.random.chance(0.3) ? client.args.prefix() : client.args.ownKey();
    const operation = { kind: "deletePrefix", prefix, limit: deletedKeysPerCommand } as const;
    return client.write(operation, () => client.clerk.deletePrefix(prefix, { all: prefix === "" }));
  },
  increment(client) {
    const step = client.random.pick([draw.increment, draw.incrementWithTtl])(client);
    return writeAndCheckTtl(client, step, () => client.clerk.increment(step.key, step.by, optionsOf(step)));
  },
  expire(client) {
    const step = client.random.pick([draw.expire, draw.persist])(client);
    return writeAndCheckTtl(
      client,
      step,
      () => client.clerk.expire(step.key, optionsOf(step).ttlMs ?? null).then(Number),
    );
  },
  update: (client) => update(client, false),
  updateJson: (client) => update(client, true),
  compareAndSet(client) {
    const put = client.random.pick([draw.put, draw.putWithTtl])(client);
    const { key, value } = put;
    const current = client.model.entry(key)?.value ?? "";
    const expected = client.random.pick([null, "other", current.length > 10_000 ? "" : current]);
    const comparison: Comparison = expected === null
      ? { kind: "version", key, version: 0 }
      : { kind: "value", key, value: expected };
    const operation = { kind: "transaction", comparisons: [comparison], then: [put], else: [] } as const;
    return client.write(operation, () => client.clerk.compareAndSet(key, expected, value, optionsOf(put)).then(Number));
  },
  async transaction(client) {
    const operation = await drawTransaction(client);
    const compare = operation.comparisons.map(({ kind: _kind, ...comparison }) => comparison);
    const transaction = { compare, then: operation.then.map(spelledWrite), else: operation.else.map(spelledWrite) };
    await client.write(operation, () => client.clerk.transaction(transaction).then(Number));
  },
  async txn(client) {
    const branches = await drawBranches(client, drawStep);
    const compare = branches.comparisons.map(({ kind: _kind, ...comparison }) => comparison);
    const transaction = { compare, then: branches.then.map(spelledStep), else: branches.else.map(spelledStep) };
    let result = null as TransactionResult | null;
    const asSent = (step: Step): Step => step.kind === "range" ? asClerkReads(step) : step;
    const sent = { ...branches, then: branches.then.map(asSent), else: branches.else.map(asSent) };
    await client.write({ kind: "txn", ...sent, hasFallback: false }, async () => {
      result = await client.clerk.txn(transaction);
      return Number(result.succeeded);
    });
    if (result !== null) client.model.observeSteps(result.results);
  },
} satisfies Record<string, Generator>;

/** The write generators, by kind of operation. */
export const protocolWrites = {
  put: (client) => execute(client, draw.put(client)),
  append: (client) => execute(client, draw.append(client)),
  delete: (client) => execute(client, draw.delete(client)),
  increment: (client) => execute(client, draw.increment(client)),
  putWithLease: (client) => execute(client, draw.putWithLease(client)),
  putWithTtl: (client) => execute(client, draw.putWithTtl(client)),
  putKeepingTtl: (client) => execute(client, draw.putKeepingTtl(client)),
  incrementWithTtl: (client) => execute(client, draw.incrementWithTtl(client)),
  expire: (client) => execute(client, draw.expire(client)),
  persist: (client) => execute(client, draw.persist(client)),
  txn: clerkWrites.txn,
  putIfVersionWithTtl: async (client) => await execute(client, await drawPutIfVersionWithTtl(client)),
  putIfVersion: async (client) => await execute(client, await drawPutIfVersion(client)),
  transaction: async (client) => await execute(client, await drawTransaction(client)),
  rename: (client) => execute(client, { kind: "rename", key: client.args.key(), to: client.args.key() }),
  deletePrefix(client) {
    const { args } = client;
    return execute(client, {
      kind: "deletePrefix",
      prefix: args.prefix(),
      limit: args.integer([1, 2, maxDeletedKeys]),
    });
  },
} satisfies Record<string, Generator>;

/** Makes one random write. */
export function writeAny(client: Client): Promise<void> {
  return client.random.pick<Generator>([...Object.values(clerkWrites), ...Object.values(protocolWrites)])(client);
}
