/**
 * `plain_sqlite.ts FILE PORT`: one SQLite that syncs each statement, behind the HTTP server of `examples/sqlite.ts`.
 *
 * @module
 */
import { createServer } from "node:http";
import { DatabaseSync } from "node:sqlite";
import { json } from "node:stream/consumers";

const [path = "", port] = Deno.args;
const db = new DatabaseSync(path);
db.exec("PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL");
db.exec("CREATE TABLE items (value TEXT)");
const insert = db.prepare("INSERT INTO items VALUES (?)");

createServer(async (request, response) => {
  const [[, value]] = await json(request) as [[string, string]];
  response.end(JSON.stringify({ rows: insert.all(value) }));
}).listen(Number(port), "127.0.0.1", () => console.log("listening"));
