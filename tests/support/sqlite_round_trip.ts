/**
 * By the guide's commands: imports a SQLite file, grows to three nodes, backs up under writes, destroys everything, and
 * restores. For a test and a benchmark.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { rmSync } from "node:fs";
import { DatabaseSync } from "node:sqlite";
import { MembersClient } from "../../mod.ts";
import type { SqliteExample } from "./sqlite_example.ts";
import { until } from "./until.ts";

const nodes = [1, 2, 3];
const summary = "SELECT count(*) AS count, sum(unicode(substr(value, -1)) * rowid) AS sum FROM items";

/** Runs the steps on a file with this many rows of 1 kB, and calls `onStep` after each. n2 runs on Node. */
export async function roundTrip(example: SqliteExample, rows: number, onStep: (name: string) => void): Promise<void> {
  using original = new DatabaseSync(example.path("app.db"));
  const items = fill(original, rows);
  onStep("Create the file");
  await example.runGuide("n1 import");
  original.close();
  onStep("Import");
  await startAll(example);
  onStep("Grow to three voters");
  const index = await backUpUnderWrites(example);
  onStep("Back up under writes, and verify");

  for (const node of nodes) await example.kill(node);
  const writes = writesUpTo(example, index);
  for (const name of ["data", "app.db"]) rmSync(example.path(name), { recursive: true });
  await example.runGuide("snapshot restore");
  await startAll(example);
  onStep("Restore, and grow to three voters");
  for (const node of nodes) {
    assertEquals((await example.call(node, "/query", [summary])).rows, items);
    assertEquals((await example.call(node, "/query", ["SELECT id FROM writes ORDER BY rowid"])).rows, writes);
  }
  onStep("Compare the rows");
}

/** Until `db` is closed, the last row is only in its write-ahead log, as after a program was killed. */
function fill(db: DatabaseSync, rows: number): Record<string, unknown>[] {
  db.exec(`
    CREATE TABLE writes (id TEXT); CREATE TABLE items (value TEXT);
    WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < ${rows - 1})
    INSERT INTO items SELECT hex(randomblob(500)) FROM numbers;
    PRAGMA journal_mode = WAL;
    INSERT INTO items VALUES (hex(randomblob(500)))`);
  return db.prepare(summary).all().map((row) => ({ ...row }));
}

/** Starts three nodes, n2 on Node, and waits until all are voters. */
export async function startAll(example: SqliteExample): Promise<void> {
  for (const node of nodes) example.start(node, node === 2 ? "node" : "deno");
  for (const node of nodes) await example.call(node, "/query", ["SELECT 1"]);
  const members = new MembersClient([example.address(1)]);
  await until(
    "three voters",
    async () => (await members.list()).members.filter(({ role }) => role !== "learner").length === 3,
  );
}

/** Returns the backup's index. */
async function backUpUnderWrites(example: SqliteExample): Promise<number> {
  const write = async (): Promise<void> => {
    const id = crypto.randomUUID();
    assertEquals((await example.call(1, `/execute?id=${id}`, ["INSERT INTO writes VALUES (?)", id])).status, 200);
  };
  await write();
  let isSaving = true;
  const writeOn = async (): Promise<void> => {
    while (isSaving) await write();
  };
  const [printed] = await Promise.all([example.runGuide("snapshot save").finally(() => isSaving = false), writeOn()]);
  return Number(/as of entry (\d+)/.exec(printed)?.[1]);
}

/** Reads from the file of the stopped n1 which writes a backup must have. */
function writesUpTo(example: SqliteExample, index: number): Record<string, unknown>[] {
  using db = new DatabaseSync(`${example.dataDir(1)}.db`);
  const calls = db.prepare("SELECT entry, id FROM _balsa_calls ORDER BY entry").all();
  const saved = calls.filter(({ entry }) => Number(entry) <= index);
  assert(saved.length > 0 && saved.length < calls.length, "The backup was not taken between writes");
  return saved.map(({ id }) => ({ id }));
}
