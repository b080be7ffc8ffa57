/**
 * What the process of the rows gets from the benchmark that has started it: its settings, and servers. It prints each
 * {@link Message} as a line of JSON, and reads a {@link Reply} to each request for a server.
 *
 * @module
 */
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import process from "node:process";
import { createInterface } from "node:readline";
import { Clerk, KvServer } from "../../../mod.ts";
import { connectValkey } from "../peers/valkey_client.ts";
import { type Both, Lacking, lazy } from "./row.ts";
import type { ServerName, Started } from "./servers.ts";

/** The argument of the process, as JSON. */
export interface Settings {
  readonly group: string;
  readonly rows: readonly string[];
  readonly scale: number;
  readonly trials: number;
  readonly turnSeconds: number;
}

/** A row's microseconds per item in each trial, or what it lacks. */
export type Outcome = { readonly row: string } & ({ readonly us: Both<number[]> } | { readonly lacks: string });
export type Message = { readonly start: ServerName } | Outcome;
export type Reply = { readonly started: unknown } | { readonly lacks: string };

export const settings: () => Settings = lazy(() => JSON.parse(process.argv[2] ?? ""));

/** Scales a number of items. */
export const sized = (count: number, minimum = 1): number => Math.max(minimum, Math.round(count * settings().scale));

export const send = (message: Message): void => console.log(JSON.stringify(message));

const replies = lazy(() => createInterface({ input: process.stdin })[Symbol.asyncIterator]());

/** Returns how to reach a server. The first request of a group starts it. */
export async function server<Name extends ServerName>(name: Name): Promise<Started<Name>> {
  send({ start: name });
  const reply: Reply = JSON.parse((await replies().next()).value ?? "");
  if ("lacks" in reply) throw new Lacking(reply.lacks);
  return reply.started as Started<Name>;
}

export function requireDeno(): void {
  if (!("Deno" in globalThis)) throw new Lacking("Deno");
}

/** The benchmark removes its temporary directory at the end. */
export const newDirectory = (): string => mkdtempSync(`${tmpdir()}/wide-`);

/** A burst may keep its last call waiting for long. */
export const patient = { timeoutMs: 120_000 };

/** Starts a node in this process, and returns its Clerk. */
export async function embed(cleanup?: AsyncDisposableStack): Promise<Clerk> {
  const node = await KvServer.start({ dataDir: newDirectory(), listen: "none", onEvent() {} });
  cleanup?.use(node);
  return node.clerk(patient);
}

/** A Clerk of one node in another process. */
export const remote = lazy(async () => new Clerk((await server("node")).addresses, patient));

/** A connection to one durable Valkey. */
export const valkey = lazy(async () => connectValkey(await server("valkey")));
