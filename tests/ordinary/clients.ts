/**
 * The four clients behind one interface, so that each workload is written once.
 *
 * @module
 */
import type { Clerk, ShardClerk } from "../../mod.ts";
import { addresses, type Cluster, controller, type Program, type Service } from "./cluster.ts";

export interface Client {
  put(key: string, value: string, options?: { ttlMs?: number; idempotencyKey?: string }): Promise<unknown>;
  get(key: string, consistency?: "stale"): Promise<string>;
  increment(key: string): Promise<number>;
  /** Increments a counter by reading and then writing it. */
  update(key: string): Promise<unknown>;
  /** A write that returns the key's value. */
  take(key: string): Promise<unknown>;
  /** Yields the new values of a key. */
  watch(key: string): AsyncIterable<string>;
  /** Waits for a lock, and returns the function that releases it. */
  lock(name: string): Promise<() => Promise<unknown>>;
  /** Attaches a key to a lease that the client renews. */
  lease(key: string): Promise<{ readonly isHeld: boolean }>;
  /** Sets a timer that starts an effect. */
  schedule(job: number): Promise<unknown>;
}

type Options = ReturnType<Cluster["clientPorts"]> & { readonly timeoutMs?: number };

const leaseMs = 6_000;

function unsupported(): never {
  throw new TypeError("This client lacks the call: remove it from the workload's clients");
}

function takeOf(key: string) {
  return { then: [{ kind: "get", key }, { kind: "append", key, value: "." }] } as const;
}

function clerkClient(clerk: Clerk | ShardClerk): Client {
  return {
    put: (key, value, options) => clerk.put(key, value, options),
    get: (key, consistency) => clerk.get(key, consistency && { consistency }),
    increment: (key) => clerk.increment(key),
    update: (key) => clerk.update(key, (value) => `${Number(value) + 1}`),
    take: (key) => clerk.txn(takeOf(key)),
    async *watch(key) {
      for await (const event of clerk.watch({ key })) if (event.kind === "put") yield String(event.value);
    },
    async lock(name) {
      const held = await clerk.lock(name, { leaseMs, timeoutMs: 10_000 });
      return () => held.release();
    },
    async lease(key) {
      const lease = await clerk.lease({ ttlMs: leaseMs });
      await clerk.put(key, "alive", { lease: lease.id });
      return lease;
    },
    schedule: unsupported,
  };
}

/** Calls the API's fetch handler. The simulator has no HTTP connections. */
function httpClient({ library }: Cluster, options: Options): Client {
  const api = new library.HttpApi(addresses, { ...options, requireTokens: false });
  async function send(method: string, path: string, body: string | null = null, headers = {}): Promise<Response> {
    const length = body === null ? {} : { "content-length": `${body.length}` };
    const init = { method, body, headers: { host: "localhost", ...length, ...headers } };
    const response = await api.fetch(new Request(`http://localhost/v1/${path}`, init));
    if (response.ok || response.status === 404) return response;
    const { code, detail } = await response.json();
    throw Object.assign(new Error(detail), { code });
  }
  return {
    put(key, value, { ttlMs, idempotencyKey } = {}) {
      const headers = idempotencyKey ? { "idempotency-key": idempotencyKey } : {};
      return send("PUT", `kv/${key}${ttlMs ? `?ttl=${ttlMs}ms` : ""}`, value, headers);
    },
    async get(key, consistency) {
      const response = await send("GET", `kv/${key}${consistency ? `?consistency=${consistency}` : ""}`);
      return response.ok ? await response.text() : "";
    },
    increment: async (key) => (await (await send("POST", `increment/${key}`)).json()).value,
    update: unsupported,
    take: (key) => send("POST", "txn", JSON.stringify(takeOf(key))),
    async *watch(key) {
      for await (const events of (await send("GET", `watch?key=${key}`)).body!) {
        for (const [, value] of new TextDecoder().decode(events).matchAll(/"value":"(\w*)"/g)) yield value!;
      }
    },
    async lock(name) {
      const { token } = await (await send("POST", `locks/${name}?ttl=${leaseMs}ms&wait=10s`)).json();
      return () => send("DELETE", `locks/${name}?token=${token}`);
    },
    lease: unsupported,
    schedule: unsupported,
  };
}

function programClient({ library }: Cluster, options: Options): Client {
  const { call, read, follow } = library.connect<Program>(addresses, options);
  return {
    put: (key, value, options = {}) => call.put([key, value], options),
    get: (key, consistency) => read(({ values }) => values.get(key) ?? "", consistency && { consistency }),
    increment: (key) => call.increment(key),
    update: unsupported,
    take: (key) => call.take(key),
    watch: (key) => follow(({ values }) => values.get(key) ?? ""),
    lock: unsupported,
    lease: unsupported,
    schedule: (job) => call.schedule(job),
  };
}

export type ClientName = "Clerk" | "ShardClerk" | "HTTP" | "connect";

export const clients: Record<ClientName, { service: Service; open(cluster: Cluster, options: Options): Client }> = {
  Clerk: { service: "store", open: ({ library }, options) => clerkClient(new library.Clerk(addresses, options)) },
  ShardClerk: {
    service: "shards",
    open: ({ library }, options) => clerkClient(new library.ShardClerk([controller], options)),
  },
  HTTP: { service: "store", open: httpClient },
  connect: { service: "program", open: programClient },
};
