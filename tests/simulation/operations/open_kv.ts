/**
 * Generators (functions that make random calls and check their results) for the table that holds the data of
 * `Deno.openKv` clients. An access token that is restricted to a prefix may not use this table.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { expectAnswer } from "../../../kv/client/results.ts";
import { answer } from "../../../kv/connect/calls.ts";
import { ConnectClient } from "../../../kv/connect/client.ts";
import { mutationTypes, type ReadRange, snapshotRead, snapshotReadOutput } from "../../../kv/state/open_kv/messages.ts";
import { type OpenKvEntry, setMutationOf } from "../../../kv/state/open_kv/snapshot_entries.ts";
import type { Client } from "./client.ts";
import { expectSame } from "./model.ts";
import { resultOf } from "./writes.ts";

/** Length in bytes of the longest key that the protocol accepts. */
const longestKeyBytes = 2_049;

/**
 * Returns the prefix of the client's keys, one character per byte. The model tracks only the keys that start with this
 * prefix followed by the letter "m".
 */
function prefixOf({ prefix }: Client): string {
  return Buffer.from(prefix).toString("latin1");
}

/** Returns the range of the client's keys in which `part` follows the client's prefix. */
function rangeOf(client: Client, part: string, limit: number): ReadRange {
  return { start: prefixOf(client) + part, end: `${prefixOf(client)}${part}\xff\xff`, limit, reverse: false };
}

/** Checks that the client's keys among `entries` are those of the model. */
export function checkTable(client: Client, entries: readonly Pick<OpenKvEntry, "key" | "data">[]): void {
  const own = entries.filter(({ key }) => key.startsWith(`${prefixOf(client)}m`)).map(({ key, data }) => [key, data]);
  expectSame(own, [...client.model.table].sort(([left], [right]) => left < right ? -1 : 1), "the table");
}

/** Tests `Clerk.putOpenKvEntries`, with some keys that expire immediately. */
export function putOpenKvEntries(client: Client): Promise<void> {
  const { args, random } = client;
  const entries = Array.from({ length: random.pick([0, 1, 12]) }, (): OpenKvEntry => {
    const expiresAtMs = random.chance(0.2) ? 1 : 0;
    const key = prefixOf(client) + (expiresAtMs === 0 ? "m" : "e") + String.fromCharCode(17 * random.integer(16));
    return { key, data: args.bytes(), encoding: "bytes", expiresAtMs };
  });
  if (random.chance(0.1)) {
    // Neither key is a byte string: each has a character above U+00FF.
    entries.push({ key: random.pick(["€", "\ud83d"]), data: args.bytes(), encoding: "bytes", expiresAtMs: 0 });
    args.expectRefusal("invalid");
  }
  args.needsAllKeys();
  return client.call(() => client.clerk.putOpenKvEntries(entries), () => {
    for (const { key, data, expiresAtMs } of entries) if (expiresAtMs === 0) client.model.table.set(key, data);
  });
}

/** Tests the operation `connectWrite`, including forms that the HTTP gateway for `Deno.openKv` never sends. */
export function connectWrite(client: Client): Promise<void> {
  const { args, random, service } = client;
  const key = `${prefixOf(client)}x`.padEnd(random.pick([0, longestKeyBytes]), "x");
  const type = random.pick([mutationTypes.setVersionstampedKey, mutationTypes.set, mutationTypes.min, 255]);
  const expiresAtMs = client.clerk.clock.wallMs() + 5_000;
  const mutations = [{ ...setMutationOf({ key, data: args.bytes(), encoding: "bytes", expiresAtMs }), type }];
  const checks = random.chance(0.2) ? [{ key, version: -1 }] : [];
  const isSet = type === mutationTypes.set || type === mutationTypes.setVersionstampedKey;
  args.needsAllKeys();
  return client.call(() => service.execute({ kind: "connectWrite", checks, mutations }), async (outcome) => {
    const expected = checks.length > 0 ? "checkFailed" : isSet ? "done" : "refused";
    expectSame(typeof outcome === "number" ? "done" : resultOf(outcome), expected, "the result of connectWrite");
    await service.read({ kind: "connect", ranges: [rangeOf(client, "x", 1_000)], unless: [] });
  });
}

/**
 * Tests the query `connect`, both directly and through the gateway. An answer to the query may leave out some values,
 * so only its keys are checked. The gateway fetches missing values with further reads.
 */
export function connectQuery(client: Client): Promise<void> {
  const { args, random, service } = client;
  const ranges = Array.from({ length: random.pick([1, 1, 2, 32]) }, () => rangeOf(client, "m", 1_000));
  if (ranges.length > 1) args.expectRefusal("invalid");
  args.needsAllKeys();
  return client.call(() => service.read({ kind: "connect", ranges, unless: [] }), async (found) => {
    const keys = expectAnswer("connect", found).ranges[0]?.values.map(({ key }) => key);
    expectSame(keys, [...client.model.table.keys()].sort(), "the list of the table's keys");
    await using gateway = new ConnectClient(client.world.addresses, client.connection);
    const { status, body } = await answer(gateway, "snapshot_read", snapshotRead.encode({ ranges }));
    if (typeof body === "string") return expectSame(status, 200, `the status of "${body}"`);
    const values = snapshotReadOutput.decode(body).ranges[0]?.values ?? [];
    checkTable(client, values.map(({ key, value }) => ({ key, data: value })));
  });
}

/** Tests the long poll `connectWatch`. No key has the version that it names, so it must be answered with the keys. */
export function connectWatch(client: Client): Promise<void> {
  const ranges = [rangeOf(client, "m", 1_000)];
  const unless = [{ key: prefixOf(client), version: -1 }];
  client.args.needsAllKeys();
  return client.call(() => client.service.wait({ kind: "connectWatch", ranges, unless }, { waitMs: 100 }), (found) => {
    const keys = expectAnswer("connect", found).ranges[0]?.values.map(({ key }) => key);
    expectSame(keys, [...client.model.table.keys()].sort(), "the list of the table's keys");
  });
}
