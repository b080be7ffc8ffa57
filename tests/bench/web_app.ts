/**
 * A web server whose requests each make one call to a store, for `sections/web.ts`. It runs on Deno or Node.
 *
 * @module
 */
import { createServer } from "node:http";
import { createRequire } from "node:module";
import process from "node:process";
import { setImmediate } from "node:timers";
import { ValkeyClient, type ValkeySettings } from "./peers/valkey_client.ts";

/** The argument of the program, as JSON. */
export interface WebAppSettings {
  readonly port: number;
  readonly store:
    | { readonly kind: "Clerk"; readonly module: string; readonly addresses: readonly string[] }
    | { readonly kind: "Valkey" } & ValkeySettings
    | { readonly kind: "ioredis"; readonly directory: string; readonly port: number; readonly pipelines: boolean };
}

interface Client {
  get(key: string): Promise<unknown>;
  put(key: string, value: string): Promise<unknown>;
}

async function connect(store: WebAppSettings["store"]): Promise<Client> {
  if (store.kind === "Clerk") return new (await import(store.module)).Clerk(store.addresses);
  if (store.kind === "Valkey") return new ValkeyClient(store, (send) => void setImmediate(send));
  const Redis = createRequire(`${store.directory}/`)("ioredis");
  const redis = new Redis(store.port, "127.0.0.1", { enableAutoPipelining: store.pipelines });
  return { get: (key) => redis.get(key), put: (key, value) => redis.set(key, value) };
}

const { port, store }: WebAppSettings = JSON.parse(process.argv[2] ?? "");
const client = await connect(store);
const value = "v".repeat(100);
let requests = 0;

async function handle(url = ""): Promise<string> {
  const key = `key${requests++ % 10_000}`;
  await (url.endsWith("get") ? client.get(key) : client.put(key, value));
  return "ok";
}

if ("Deno" in globalThis) {
  Deno.serve({ port, hostname: "127.0.0.1" }, async ({ url }) => new Response(await handle(url)));
} else createServer(async ({ url }, response) => response.end(await handle(url))).listen(port, "127.0.0.1");
