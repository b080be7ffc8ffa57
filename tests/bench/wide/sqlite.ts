/**
 * A table of keys and values in `node:sqlite`, which syncs each commit.
 *
 * @module
 */
import { DatabaseSync } from "node:sqlite";
import { newDirectory } from "./host.ts";

export interface Table {
  put(key: string, value: string): unknown;
  get(key: string): string;
  range(from: string, limit: number): { key: string; value: string }[];
  atomically(body: () => unknown): void;
}

export function openTable(): Table {
  const database = new DatabaseSync(`${newDirectory()}/db`);
  database.exec("pragma journal_mode = wal; pragma synchronous = full");
  database.exec("create table records (key text primary key, value text) without rowid");
  const upsert = database.prepare("insert or replace into records values (?, ?)");
  const select = database.prepare("select value from records where key = ?");
  const page = database.prepare("select key, value from records where key >= ? order by key limit ?");
  return {
    put: (key, value) => upsert.run(key, value),
    get: (key) => select.get(key)?.["value"] as string,
    range: (from, limit) => page.all(from, limit) as { key: string; value: string }[],
    atomically(body) {
      database.exec("begin");
      body();
      database.exec("commit");
    },
  };
}
