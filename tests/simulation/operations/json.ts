/**
 * A generator for the reads that parse JSON. Few random values are JSON, so it writes its own.
 *
 * @module
 */
import type { Client } from "./client.ts";
import { expectSame } from "./model.ts";
import { execute } from "./writes.ts";

/** Writes a record, and expects it from each read. */
export async function jsonCalls(client: Client): Promise<void> {
  const { args, clerk, prefix } = client;
  const key = args.ownKey();
  const record = { id: client.unique() };
  await execute(client, { kind: "put", key, value: JSON.stringify(record) });
  const selection = { prefix, from: key };
  await using watch = clerk.watchJson({ key }, { snapshot: "first" });
  const found = await Promise.all([
    clerk.getWithVersionJson(key),
    clerk.getManyJson([key]).then(([result]) => result),
    clerk.rangeJson({ ...selection, limit: 1 }).then(({ entries }) => entries[0]),
    clerk.scanJson({ ...selection, pageSize: 1 }).next().then(({ value }) => value),
    watch.next().then(({ value: event }) => event?.kind === "snapshot" ? event.entries[0] : undefined),
  ]);
  for (const result of found) {
    expectSame(result?.value, record, "the parsed value");
    client.model.observeVersion(key, result.version);
  }
}
