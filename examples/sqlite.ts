/**
 * A replicated SQLite, for Deno or Node. Any node takes a list of statements, each with its parameters, and runs them as
 * one transaction. Queries are linearizable. A call that is repeated with the same `id` takes effect once.
 *
 *     deno task example sqlite
 *     curl 127.0.0.1:8001/execute -d '[["CREATE TABLE users (name TEXT)"]]'
 *     curl '127.0.0.1:8002/execute?id=call-1' -d '[["INSERT INTO users VALUES (?) RETURNING rowid", "ann"]]'
 *     curl 127.0.0.1:8003/query -d '[["SELECT * FROM users"]]'
 *
 * For a fourth member, run `deno run -A examples/sqlite.ts n4`, and then `balsa member add n4 127.0.0.1:7004`.
 *
 * To begin with an existing database, copy it to ./data/sqlite/n1.db, and any write-ahead log to n1.db-wal. Run
 * `deno run -A examples/sqlite.ts n1 import` before the first start; add `replace` if the file is all that is left of a
 * cluster. A node locks its file, so back it up with `balsa snapshot save FILE`.
 *
 * Every node executes each write, so writes must be deterministic. These are not: `random()`, `randomblob()`, the current
 * or local time (`CURRENT_TIMESTAMP`, `'now'`, `date()`), `changes()`, `last_insert_rowid()`, `LIMIT` without `ORDER BY`,
 * and whatever differs between the nodes' builds of SQLite (Deno's lacks `sqrt()`). Pass such values as parameters.
 * The common cases are refused, but not in an imported schema. Replicas compare only the rows that a write returns.
 *
 * Send only SQL that you trust. A write that never ends, or that exhausts memory or an `AUTOINCREMENT`, stays in the log,
 * and stops every node at each start.
 */
import { accessSync, closeSync, openSync, readSync } from "node:fs";
import { open, rename, rm } from "node:fs/promises";
import { createServer, type IncomingMessage } from "node:http";
import process from "node:process";
import { DatabaseSync, type SQLInputValue, type StatementSync } from "node:sqlite";
import { json } from "node:stream/consumers";
import { crc32 } from "node:zlib";
import { NotDoneError, ReplicatedStateMachine, UnknownOutcomeError } from "@balsa/balsa";
import type { ApplyContext, DurableState, SnapshotSource, StateMachine } from "@balsa/balsa";

type Statement = [sql: string, ...parameters: (string | number | null)[]];
type Call = { id: string | null; statements: Statement[] };
/** The rows of the last statement, or why none took effect. */
type Result = { rows: unknown[] } | { error: string };

/** A call's id is remembered for this many log entries. */
const rememberedEntries = 1_000_000;
/** The result codes that blame the statement, not the node: ERROR, READONLY, TOOBIG, CONSTRAINT, MISMATCH and RANGE. */
const statementErrors = [1, 8, 18, 19, 20, 25];

/** A transaction is always open. It collects commands, until the node commits them together with their position. */
class Sqlite implements StateMachine<Call, Result, Statement[], Result> {
  readonly #path: string;
  readonly #db: DatabaseSync;
  /** A statement holds its parameters until it is garbage collected, so reusing it saves memory as well as time. */
  readonly #prepared = new Map<string, StatementSync>();
  /** Reads snapshots. It stays open with the database, because closing any descriptor of a file drops SQLite's lock. */
  #descriptor = -1;

  readonly durable: DurableState = {
    position: () => {
      if (!this.#db.isOpen) this.#open();
      return this.#run("SELECT position FROM _balsa")[0]?.position as Uint8Array ?? null;
    },
    commit: (position) => {
      this.#run("REPLACE INTO _balsa (rowid, position) VALUES (1, ?)", position);
      this.#db.exec("COMMIT; BEGIN");
    },
    reset: (context) => {
      const hasData = this.#run("SELECT 1 FROM sqlite_schema WHERE tbl_name NOT GLOB '_balsa*'").length > 0;
      if (hasData && !context?.canRebuild) throw new Error(`${this.#path} has data that this cluster lacks`);
      return this.restore([]);
    },
  };

  constructor(path: string) {
    this.#path = path;
    this.#db = new DatabaseSync(path, { open: false });
  }

  apply({ id, statements }: Call, { index }: ApplyContext): Result {
    if (id === null) return this.#transact(statements);
    const [earlier] = this.#run("SELECT result FROM _balsa_calls WHERE id = ?", id);
    if (earlier) return JSON.parse(earlier.result as string);
    const result = this.#transact(statements);
    this.#run("INSERT INTO _balsa_calls VALUES (?, ?, ?)", index, id, JSON.stringify(result));
    this.#run("DELETE FROM _balsa_calls WHERE entry < ?", index - rememberedEntries);
    return result;
  }

  query(statements: Statement[]): Result {
    this.#db.exec("PRAGMA query_only = ON");
    try {
      return this.#transact(statements);
    } finally {
      this.#db.exec("PRAGMA query_only = OFF");
    }
  }

  /** Replicas compare their results, but the wording of an error depends on the runtime. */
  digestOfResult(result: Result): number {
    return "rows" in result ? crc32(JSON.stringify(result.rows)) : 0;
  }

  /** Freezes the main file, and streams it. Meanwhile, commands go only to SQLite's write-ahead log. */
  snapshot(): SnapshotSource {
    this.#db.exec("COMMIT; PRAGMA wal_checkpoint(TRUNCATE); PRAGMA wal_autocheckpoint = 0; BEGIN");
    return {
      chunks: () => this.#chunks(),
      release: () => this.#db.exec("PRAGMA wal_autocheckpoint = 1000"),
    };
  }

  async *#chunks(): AsyncGenerator<Uint8Array> {
    const buffer = new Uint8Array(64 * 1024);
    for (let offset = 0;;) {
      // On Deno, an asynchronous read closes a copy of the descriptor, which drops the lock too.
      const length = readSync(this.#descriptor, buffer, 0, buffer.length, offset);
      if (length === 0) return;
      offset += length;
      yield buffer.subarray(0, length);
    }
  }

  /** The file appears whole, and only when the old write-ahead log is gone, which SQLite would replay into it. */
  async restore(chunks: AsyncIterable<Uint8Array> | Uint8Array[]): Promise<void> {
    await writeSynced(`${this.#path}.new`, chunks);
    this.#db.close();
    closeSync(this.#descriptor);
    await rm(`${this.#path}-wal`, { force: true });
    await rename(`${this.#path}.new`, this.#path);
    this.#open();
  }

  /** Commits are not synced: the node replays from its log what a power failure takes from this file. */
  #open(): void {
    this.#prepared.clear();
    this.#db.open();
    this.#db.exec(`
      PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
      CREATE TABLE IF NOT EXISTS _balsa (position BLOB);
      CREATE TABLE IF NOT EXISTS _balsa_calls (entry INTEGER PRIMARY KEY, id TEXT UNIQUE, result TEXT);
      BEGIN`);
    this.#descriptor = openSync(this.#path, "r");
  }

  #transact(statements: Statement[]): Result {
    this.#run("SAVEPOINT call");
    try {
      const rows = statements.map((statement) => this.#run(...statement)).at(-1) ?? [];
      this.#run("RELEASE call");
      return { rows };
    } catch (error) {
      // A full or broken disk is no result: it must stop this node, and only this one.
      const { errcode, message } = error as Error & { errcode?: number };
      if (errcode !== undefined && !statementErrors.includes(errcode & 0xff)) throw error;
      this.#db.exec("ROLLBACK TO call; RELEASE call");
      return { error: message };
    }
  }

  #run(sql: string, ...parameters: SQLInputValue[]): Record<string, unknown>[] {
    if (this.#prepared.size > 100) this.#prepared.clear();
    const statement = this.#prepared.get(sql) ?? this.#db.prepare(sql);
    if (statement.sourceSQL.trim() !== sql.trim()) throw new Error("Give each statement its own array");
    // On Deno, a reused `SELECT *` keeps its old column names after the table has changed.
    if (!sql.includes("*")) this.#prepared.set(sql, statement);
    return statement.all(...parameters);
  }
}

async function writeSynced(path: string, chunks: AsyncIterable<Uint8Array> | Uint8Array[]): Promise<void> {
  await using file = await open(path, "w");
  for await (const chunk of chunks) await file.writeFile(chunk);
  await file.sync();
}

/** Matches the usual ways to get a random number or the current time. */
const nondeterministic =
  /\b(random(blob)?\s*\(|current_(date|time|timestamp)\b|(date|time|datetime|unixepoch)\(\))|'now'/i;

/** Refuses SQL that could end or fail the shared transaction, or keep state outside the file. It is no sandbox. */
function checked(body: unknown, isWrite: boolean): Statement[] {
  if (!Array.isArray(body) || !body.every(Array.isArray)) throw new Error("Send [[sql, ...parameters], ...]");
  for (const [sql, ...parameters] of body) {
    const isOrdinary = /^\s*(select|insert|update|delete|replace|with|create|alter|drop)\b/i.test(sql);
    const isUnsafe = /\b(rollback|deferred|create\s+(temp|temporary|virtual)|_balsa\w*)\b|\btemp\W?\./i.test(sql);
    if (!isOrdinary || isUnsafe) throw new Error(`Cannot replicate this statement: ${sql}`);
    if (isWrite && nondeterministic.test(sql)) throw new Error(`Pass times and random values as parameters: ${sql}`);
    const arePlain = parameters.every((value) => value === null || ["string", "number"].includes(typeof value));
    if (!arePlain) throw new Error("A parameter must be a string, a number or null");
  }
  return body as Statement[];
}

const id = process.argv[2] ?? "n1";
const number = Number(id.slice(1));
const path = `./data/sqlite/${id}.db`;
const peers = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };

const options = {
  id,
  listen: `127.0.0.1:${7000 + number}`,
  ...(id in peers ? { peers } : { join: Object.values(peers) }),
  dataDir: `./data/sqlite/${id}`,
  machine: new Sqlite(path),
  forward: true,
  onStopped(error: Error | null): void {
    if (error === null) return;
    console.error(error.message);
    process.exit(1);
  },
};

if (process.argv[3] === "import") {
  accessSync(path); // SQLite would create a missing file.
  const isNew = await ReplicatedStateMachine.importState(options, { replacesCluster: process.argv[4] === "replace" });
  console.log(isNew ? `Imported ${path}` : `Imported nothing: ${options.dataDir} already has a cluster`);
  process.exit();
}

const database = await ReplicatedStateMachine.start(options);
process.once("SIGTERM", () => database.close().then(() => process.exit()));

async function answer(request: IncomingMessage): Promise<[status: number, Result]> {
  try {
    const { pathname, searchParams } = new URL(request.url ?? "", "http://localhost");
    const isWrite = pathname === "/execute";
    const statements = checked(await json(request), isWrite);
    const result = isWrite
      ? await database.submit({ id: searchParams.get("id"), statements })
      : await database.read(statements);
    return ["rows" in result ? 200 : 400, result];
  } catch (error) {
    // After 503, the call has not taken effect. After 504 it may have, so repeat it only if it has an id.
    if (error instanceof NotDoneError) return [503, { error: error.message }];
    return [error instanceof UnknownOutcomeError ? 504 : 400, { error: String(error) }];
  }
}

createServer(async (request, response) => {
  const [status, result] = await answer(request);
  response.writeHead(status, { "content-type": "application/json" }).end(`${JSON.stringify(result)}\n`);
}).listen(8000 + number, "127.0.0.1");
