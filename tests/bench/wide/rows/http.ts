/**
 * The HTTP API beside etcd's JSON gateway, each at the leader of three nodes. `fetch` makes the lone requests, and wrk
 * the concurrent ones.
 *
 * @module
 */
import { writeFileSync } from "node:fs";
import { wrk } from "../../peers/wrk.ts";
import { newDirectory, requireDeno, server, sized } from "../host.ts";
import { type Both, calls, type Group, keyOf, lazy, pool, type Row, same, text, times, type Turn } from "../row.ts";

interface Request {
  readonly method: string;
  readonly url: string;
  readonly body?: string;
}

async function send({ url, ...init }: Request): Promise<string> {
  const response = await fetch(url, init);
  if (!response.ok) throw new Error(`Cannot ${init.method} ${url}: ${await response.text()}`);
  return await response.text();
}

function etcdRequest(url: string, path: string, body: object): Request {
  return { method: "POST", url: `${url}/v3/${path}`, body: JSON.stringify(body) };
}

export async function callEtcd(url: string, path: string, body: object): Promise<Record<string, unknown>> {
  return JSON.parse(await send(etcdRequest(url, path, body)));
}

const requests = lazy(async () => {
  const etcd = await server("etcd");
  const api = `${await server("api")}/v1`;
  const put = (key: string, value = text): Both<Request> => [
    { method: "PUT", url: `${api}/kv/${key}`, body: value },
    etcdRequest(etcd, "kv/put", { key: btoa(key), value: btoa(value) }),
  ];
  await pool(100, 16, (at) => Promise.all(put(keyOf(at)).map(send)));
  const steps = times(5, (at) => ({ kind: "put", key: `t${at}`, value: text }));
  const success = steps.map(({ key }) => ({ request_put: { key: btoa(key), value: btoa(text) } }));
  return {
    put,
    get: [{ method: "GET", url: `${api}/kv/${keyOf(1)}` }, etcdRequest(etcd, "kv/range", { key: btoa(keyOf(1)) })],
    range: [
      { method: "GET", url: `${api}/keys?prefix=k/&limit=100` },
      etcdRequest(etcd, "kv/range", { key: btoa("k/"), range_end: btoa("k0"), limit: 100 }),
    ],
    txn: [
      { method: "POST", url: `${api}/txn`, body: JSON.stringify({ then: steps }) },
      etcdRequest(etcd, "kv/txn", { success }),
    ],
    watch: [
      { method: "GET", url: `${api}/watch?key=w` },
      etcdRequest(etcd, "watch", { create_request: { key: btoa("w") } }),
    ],
  } as const;
});

type Choice = (all: Awaited<ReturnType<typeof requests>>) => Both<Request>;

function loneRow(choose: Choice): Row {
  return ["etcd", async () => same(choose(await requests()), send)];
}

/** A turn of wrk lasts at least a second. */
function wrkRow(choose: Choice): Row {
  const turn = ({ method, url, body }: Request): Turn => {
    const script = `${newDirectory()}/request.lua`;
    writeFileSync(script, `wrk.method = "${method}"\n${body === undefined ? "" : `wrk.body = [==[${body}]==]`}`);
    return async (seconds) => 1e6 / (await wrk(url, { connections: 32, seconds, script })).perSecond;
  };
  return ["etcd", async () => {
    requireDeno();
    await server("wrk");
    const [balsa, etcd] = choose(await requests());
    return [turn(balsa), turn(etcd)];
  }];
}

/** Opens streams, and returns a function that waits until each has shown a string. */
async function openStreams({ url, ...init }: Request, count: number, cleanup: AsyncDisposableStack) {
  const readers = await Promise.all(times(count, async () => {
    const { body } = await fetch(url, init);
    return cleanup.adopt((body as ReadableStream<Uint8Array>).getReader(), (reader) => reader.cancel());
  }));
  const decoder = new TextDecoder();
  return (mark: string) =>
    Promise.all(readers.map(async (reader) => {
      for (let seen = ""; !seen.includes(mark);) {
        const { value } = await reader.read();
        if (value === undefined) throw new Error(`Cannot watch ${url}: the stream has ended`);
        seen += decoder.decode(value);
      }
    }));
}

export const http: Group = {
  get: loneRow(({ get }) => get),
  get32: wrkRow(({ get }) => get),
  range100: loneRow(({ range }) => range),
  put: loneRow(({ put }) => put("p")),
  put32: wrkRow(({ put }) => put("p")),
  put100kB: loneRow(({ put }) => put("p", "x".repeat(100_000))),
  txn5: loneRow(({ txn }) => txn),
  watch200: ["etcd; one write to all streams", async (cleanup) => {
    const { watch, put } = await requests();
    const fanOut = async (side: 0 | 1, encode: (mark: string) => string) => {
      // A node serves one caller at most 256 streams.
      const untilShown = await openStreams(watch[side], Math.min(sized(200), 256), cleanup);
      return (at: number) => Promise.all([send(put("w", keyOf(at, "m"))[side]), untilShown(encode(keyOf(at, "m")))]);
    };
    return calls(await fanOut(0, String), await fanOut(1, btoa));
  }],
};
