/**
 * `Deno.openKv()` through `balsa connect` and one node, beside a local Deno KV. Node and Bun use `@deno/kv` for both.
 *
 * @module
 */
/// <reference lib="deno.unstable" />
import { createRequire } from "node:module";
import process from "node:process";
import { deserialize, serialize } from "node:v8";
import { userOf } from "../../collections/users.ts";
import { newDirectory, server, sized } from "../host.ts";
import { type Both, calls, drain, type Group, lazy, pool, type Row, same } from "../row.ts";
import { scatter, type Shape, single, text, times } from "../row.ts";

const peer = "local Deno KV";
const batchRecords = 100;
const recordCount = (): number => batchRecords * sized(50);

async function opener(): Promise<typeof Deno.openKv> {
  if ("Deno" in globalThis) return Deno.openKv;
  const { openKv } = createRequire(`${await server("npmPackages")}/`)("@deno/kv");
  return (path) => openKv(path, { encodeV8: serialize, decodeV8: deserialize });
}

const stores = lazy(async (): Promise<Both<Deno.Kv>> => {
  const open = await opener();
  process.env.DENO_KV_ACCESS_TOKEN = "any";
  return [await open(await server("gateway")), await open(`${newDirectory()}/kv`)];
});

function load(kv: Deno.Kv, table: string): Promise<void> {
  return pool(recordCount() / batchRecords, 1, (batch) => {
    const ids = times(batchRecords, (at) => batch * batchRecords + at);
    return ids.reduce((all, id) => all.set([table, id], userOf(id)), kv.atomic()).commit();
  });
}

const filled = lazy(async () => {
  for (const kv of await stores()) await load(kv, "users");
  return await stores();
});

function getRow(shape: Shape): Row {
  return [peer, async () => same(await filled(), (kv, at) => kv.get(["users", scatter(at, recordCount())]), shape)];
}

function setRow(value: string): Row {
  return [peer, async () => same(await stores(), (kv, at) => kv.set(["set", at], value))];
}

export const denoKv: Group = {
  get: getRow({}),
  get32: getRow({ inFlight: 32 }),
  list: [peer, async () => {
    const items = recordCount();
    return same(await filled(), (kv) => drain(kv.list({ prefix: ["users"] }), items), { items });
  }],
  set: setRow(text),
  set4kB: setRow("x".repeat(4_000)),
  load: [peer, async () => {
    const turn = (kv: Deno.Kv) => single(recordCount(), (at) => load(kv, `table${at}`));
    const [balsa, local] = await stores();
    return [turn(balsa), turn(local)];
  }],
  watch: [`${peer}; from a set to its event`, async (cleanup) => {
    const setAndSee = (kv: Deno.Kv) => {
      const reader = cleanup.adopt(kv.watch([["w"]]).getReader(), (reader) => reader.cancel());
      return async (at: number): Promise<void> => {
        await kv.set(["w"], at);
        for (;;) {
          const { value } = await reader.read();
          if (value === undefined) throw new Error("Cannot watch Deno KV: the stream has ended");
          if (value[0].value === at) return;
        }
      };
    };
    const [balsa, local] = await stores();
    return calls(setAndSee(balsa), setAndSee(local));
  }],
};
