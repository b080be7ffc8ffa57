/**
 * Runs `examples/sqlite.ts` on Deno and Node in one cluster. `SQLITE_KILLS=30` and `SQLITE_WRITES=10000` make a longer
 * campaign of it.
 */
import { assert, assertEquals, assertRejects, assertStringIncludes, assertThrows } from "@std/assert";
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { DatabaseSync } from "node:sqlite";
import { MembersClient } from "../../../mod.ts";
import { postSql, SqliteExample } from "../../support/sqlite_example.ts";
import { roundTrip, startAll } from "../../support/sqlite_round_trip.ts";
import { until } from "../../support/until.ts";

const kills = Number(Deno.env.get("SQLITE_KILLS") ?? 3);
/** A multiple of 10. */
const writes = Number(Deno.env.get("SQLITE_WRITES") ?? 1_500);

function assertLocked(example) {
  for (const node of example.nodes.keys()) {
    using db = new DatabaseSync(`${example.dataDir(node)}.db`);
    assertThrows(() => db.exec("SELECT * FROM _balsa"), Error, "database is locked");
  }
}

Deno.test("example sqlite: import, backup and restore keep the rows and the lock", async () => {
  await using example = await SqliteExample.prepare();
  await roundTrip(example, 2_000, () => assertLocked(example));

  for (const node of [1, 2, 3]) {
    await example.kill(node);
    rmSync(example.dataDir(node), { recursive: true });
  }
  for (const node of [1, 2, 3]) example.start(node, "deno");
  await example.nodes.get(1).prints("has data that this cluster lacks");
  assertEquals(await example.nodes.get(1).exit(), 1);
  using db = new DatabaseSync(`${example.dataDir(1)}.db`);
  assertEquals(db.prepare("SELECT count(*) AS count FROM items").get().count, 2_000);
});

Deno.test("example sqlite: the guide's statements go to three different nodes", async () => {
  await using example = await SqliteExample.prepare();
  for (const node of [1, 2, 3]) example.start(node, "deno");
  for (const node of [1, 2, 3]) await example.call(node, "/query", ["SELECT 1"]);
  const printed = await example.runGuide("CREATE TABLE users");
  assertEquals(printed.replace(/\s/g, ""), '{"rows":[]}{"rows":[]}{"rows":[{"name":"ann"}]}');
});

function createDatabase(example, schema) {
  rmSync(example.path("app.db"), { force: true });
  using db = new DatabaseSync(example.path("app.db"));
  db.exec(schema);
}

Deno.test("example sqlite: an import names what it cannot replicate", async () => {
  await using example = await SqliteExample.prepare();
  const schema = (deferred, rollback, local) => `
    CREATE TABLE authors (id INTEGER PRIMARY KEY, "or rollback" DEFAULT 'initially deferred', zone DEFAULT 'localtime');
    CREATE TABLE books (author REFERENCES authors DEFERRABLE ${deferred});
    CREATE TABLE tags (name UNIQUE ON CONFLICT ${rollback});
    CREATE TABLE visits (at DEFAULT (datetime('now' ${local})));
    CREATE VIEW local_visits AS SELECT datetime(at, 'localtime') FROM visits;
    CREATE TRIGGER frozen BEFORE DELETE ON books BEGIN SELECT RAISE(${rollback}, 'frozen'); END`;
  createDatabase(example, schema("INITIALLY -- why\n DEFERRED", "ROLLBACK", ", 'localtime'"));
  const { message } = await assertRejects(() => example.runGuide("n1 import"));
  assertEquals(message.match(/^in .*/gm), [
    "in table books, remove INITIALLY DEFERRED",
    "in table tags, replace ROLLBACK with ABORT",
    "in table visits, remove 'localtime'",
    "in trigger frozen, replace ROLLBACK with ABORT",
  ]);
  createDatabase(example, schema("", "ABORT", ""));
  assertStringIncludes(await example.runGuide("n1 import"), "Imported ./data");
});

const shopSchema = `
  CREATE TABLE customers (
    id INTEGER PRIMARY KEY AUTOINCREMENT, created DEFAULT CURRENT_TIMESTAMP, token UNIQUE DEFAULT (hex(randomblob(16))),
    changed, day AS (date(created)));
  CREATE TABLE orders (
    id INTEGER PRIMARY KEY, customer NOT NULL REFERENCES customers ON DELETE CASCADE,
    placed DEFAULT (strftime('%Y-%m-%d %H:%M:%f')), due DEFAULT (unixepoch('now', '+7 days')));
  CREATE TABLE audit (customer REFERENCES customers ON DELETE SET NULL, at DEFAULT (julianday()), luck);
  CREATE INDEX by_day ON orders (date(placed));
  CREATE INDEX by_customer ON orders (customer);
  CREATE INDEX audit_by_customer ON audit (customer);
  CREATE TRIGGER ordered AFTER INSERT ON orders BEGIN
    UPDATE customers SET changed = unixepoch('subsec') WHERE id = NEW.customer;
    INSERT INTO audit (customer, luck) VALUES (NEW.customer, random());
  END;
  INSERT INTO customers DEFAULT VALUES`;

/** Of ten writes, three add a customer, five an order, one deletes a customer, and one breaks a foreign key. */
function shopWrite(number) {
  const kind = number % 10;
  if (kind < 3) return ["INSERT INTO customers DEFAULT VALUES"];
  if (kind < 8) return ["INSERT INTO orders (customer) SELECT max(id) FROM customers"];
  if (kind < 9) return ["DELETE FROM customers WHERE id = (SELECT min(id) FROM customers WHERE id > 1)"];
  return ["INSERT INTO orders (customer) VALUES (-1)"];
}

/** Returns the rows of a stopped node, without its position, and without the results, whose wording may differ. */
function dumpOf(example, node) {
  using db = new DatabaseSync(`${example.dataDir(node)}.db`);
  assertEquals(db.prepare("PRAGMA integrity_check").get().integrity_check, "ok");
  const rowsOf = (source) => {
    const statement = db.prepare(`SELECT ${source} ORDER BY rowid`);
    statement.setReadBigInts(true);
    return statement.all().map((row) => ({ ...row }));
  };
  const tables = ["customers", "orders", "audit", "sqlite_sequence"].map((name) => [name, rowsOf(`* FROM ${name}`)]);
  return {
    ...Object.fromEntries(tables),
    sql: rowsOf("sql FROM sqlite_schema"),
    calls: rowsOf("entry, id FROM _balsa_calls"),
  };
}

Deno.test("example sqlite: an imported schema with times and random numbers gives equal databases", async () => {
  await using example = await SqliteExample.prepare();
  const start = (node) => example.start(node, node === 2 ? "node" : "deno");
  const catchUp = (node) => example.call(node, "/query", ["SELECT 1"]);
  createDatabase(example, shopSchema);
  await example.runGuide("n1 import");
  await startAll(example);

  let sent = 0;
  let attempts = 0;
  const writeUpTo = (count) =>
    Promise.all(Array.from({ length: 32 }, async () => {
      while (sent < count) {
        const number = sent++;
        const { status, error } = await example.call(
          () => attempts++ % 3 + 1,
          `/execute?id=${number}`,
          shopWrite(number),
        );
        assertEquals(status, number % 10 === 9 ? 400 : 200, error);
      }
    }));
  for (let round = 0; round < kills; round++) {
    const node = round % 3 + 1;
    const killMidway = async () => {
      await until("half of the round's writes", () => sent >= writes * (round + 0.5) / kills);
      await example.kill(node);
      start(node);
      await catchUp(node);
    };
    await Promise.all([writeUpTo(writes * (round + 1) / kills), killMidway()]);
  }
  for (const node of [1, 2, 3]) await catchUp(node);
  for (const node of [1, 2, 3]) await example.kill(node);

  const dump = dumpOf(example, 1);
  assertEquals([dump.calls.length, dump.audit.length], [writes, writes / 2]);
  assertEquals(new Set(dump.audit.map(({ luck }) => luck)).size, writes / 2);
  assert(dump.orders.length < writes / 2, "No deletion has cascaded");
  for (const node of [2, 3]) assertEquals(dumpOf(example, node), dump, `n${node}`);

  for (const suffix of [".db", ".db-wal"]) rmSync(example.dataDir(1) + suffix, { force: true });
  [1, 2].forEach(start);
  await catchUp(1);
  await example.kill(1);
  assertEquals(dumpOf(example, 1), dump, "rebuilt from the log");
  for (const node of [1, 2, 3]) {
    assertEquals(readdirSync(example.dataDir(node)).filter((name) => name.endsWith(".backup")), [], `n${node}`);
  }
});

Deno.test("example sqlite: calls that were logged without `bindsIntegers` still replay with reals", async () => {
  await using example = await SqliteExample.prepare();
  const source = readFileSync(example.path("sqlite.ts"), "utf8");
  const insert = ["INSERT INTO zips VALUES (?)", 90210];
  writeFileSync(example.path("sqlite.ts"), source.replace(", bindsIntegers: true", ""));
  for (const node of [1, 2, 3]) example.start(node, "deno");
  await example.call(1, "/execute?id=old", ["CREATE TABLE zips (zip TEXT)"], insert);

  await example.kill(1);
  for (const suffix of [".db", ".db-wal"]) rmSync(example.dataDir(1) + suffix, { force: true });
  writeFileSync(example.path("sqlite.ts"), source);
  example.start(1, "deno");
  await example.call(1, "/execute?id=new", insert);
  const { rows } = await example.call(1, "/query", ["SELECT zip FROM zips ORDER BY rowid"]);
  assertEquals(rows, [{ zip: "90210.0" }, { zip: "90210" }]);
});

Deno.test("example sqlite", async (test) => {
  await using example = await SqliteExample.prepare();
  const start = (node) => example.start(node, node % 2 === 0 ? "node" : "deno");
  const execute = (node, ...statements) => example.call(node, `/execute?id=${crypto.randomUUID()}`, ...statements);
  const rowsAt = async (node, sql) => (await example.call(node, "/query", [sql])).rows;
  [1, 2, 3].forEach(start);
  await execute(1, ["CREATE TABLE users (name TEXT UNIQUE)"], ["CREATE TABLE writes (id TEXT, padding TEXT)"]);

  await test.step("a call that is repeated on every node takes effect once", async () => {
    for (const node of [1, 2, 3]) {
      const reply = await example.call(node, "/execute?id=1", ["INSERT INTO users VALUES (?) RETURNING rowid", "ann"]);
      assertEquals(reply, { status: 200, rows: [{ rowid: 1 }] });
    }
  });

  await test.step("a bad statement fails its own call, and nothing else", async () => {
    const cases = [
      [["INSERT INTO users VALUES ('ann')"], "UNIQUE"],
      [["INSERT INTO nowhere VALUES (1)"], "no such table"],
      [["SELECT 9007199254740999"], "too large"],
      [["SELECT ? * 1000000", 2e12], "too large"],
      [["SELECT ? * 1000000", -2e12], "too large"],
      [["SELECT 1; DELETE FROM users"], "its own array"],
      [["SELECT ?", true], "A parameter"],
      [["INSERT OR ROLLBACK INTO users VALUES ('ann')"], "Cannot replicate"],
      [["CREATE TEMP TABLE scratch (a)"], "Cannot replicate"],
      [['CREATE TABLE "temp".scratch (a)'], "Cannot replicate"],
      [["CREATE VIRTUAL TABLE words USING fts5 (a)"], "Cannot replicate"],
      [["DROP TABLE _balsa"], "Cannot replicate"],
      [["CREATE TABLE late (a REFERENCES users (name) DEFERRABLE INITIALLY/**/DEFERRED)"], "remove INITIALLY"],
      [["SELECT datetime('now', ?)", "LocalTime"], "time zone"],
      [["SELECT datetime('2020-01-01', 'utc')"], "time zone"],
      [["SELECT timediff(1, 2, 3)"], "wrong number"],
      [["SELECT randomblob(1e10)"], "too big"],
      [["CREATE INDEX recent ON users (name) WHERE name > date('now')"], "other than 'now'"],
      [["COMMIT"], "Cannot replicate"],
      ["SELECT 1", "Send [["],
    ];
    for (const node of [1, 2]) {
      for (const [statement, message] of cases) {
        assertStringIncludes((await execute(node, ["INSERT INTO users VALUES ('bob')"], statement)).error, message);
      }
      assertStringIncludes((await example.call(node, "/query", ["DELETE FROM users"])).error, "readonly");
      assertEquals(await rowsAt(node, "SELECT * FROM users"), [{ name: "ann" }]);
    }
  });

  await test.step("a reused statement keeps no parameter of an earlier call", async () => {
    for (const node of [1, 2]) {
      assertEquals((await execute(node, ["SELECT ? AS a", 1], ["SELECT ? AS a"])).rows, [{ a: null }]);
    }
  });

  await test.step("whole numbers are bound as integers", async () => {
    const sql = "SELECT CAST(? AS TEXT) AS a, 999 / ? AS b, json_array(?, ?, ?) AS c, typeof(?) AS d";
    for (const node of [1, 2]) {
      for (const path of ["/execute", "/query"]) {
        const { rows } = await example.call(node, path, [sql, 90210, 2, 1 - 2 ** 53, 0.5, "7", 1e19]);
        assertEquals(rows, [{ a: "90210", b: 499, c: '[-9007199254740991,0.5,"7"]', d: "real" }]);
      }
    }
  });

  await test.step("random() in a query gives distinct integers of 64 bits", async () => {
    const sql = `WITH RECURSIVE draws (n) AS (SELECT random() UNION ALL SELECT random() FROM draws LIMIT 2000)
      SELECT count(DISTINCT n) AS draws, count(DISTINCT n & 15) AS low, count(DISTINCT n >> 60) AS high FROM draws`;
    for (const node of [1, 2]) assertEquals(await rowsAt(node, sql), [{ draws: 2000, low: 16, high: 16 }]);
  });

  await test.step("a repeated statement sees a changed table", async () => {
    await execute(1, ["CREATE TABLE pairs AS SELECT 1 AS a, 2 AS b"], ["SELECT * FROM pairs"]);
    await execute(1, ["ALTER TABLE pairs DROP a"]);
    for (const node of [1, 2]) assertEquals(await rowsAt(node, "SELECT * FROM pairs"), [{ b: 2 }]);
  });

  await test.step("times are the cluster's, and have SQLite's types", async () => {
    const sql = (
      now,
    ) => `SELECT quote(unixepoch(${now})) AS a, quote(julianday(${now})) AS b, datetime(${now}, 'utc', '+1 day') AS c,
        timediff(${now}, '2020-01-01') AS d, date(2460000) AS e, date(NULL) AS f, strftime('%f', ${now}) AS g`;
    const implicit = `strftime('%Y-%m-%dT%H:%M:%fZ') AS now, CURRENT_DATE || ' ' || CURRENT_TIME AS parts,
      CURRENT_TIMESTAMP AS stamp, unixepoch('subsec') AS seconds, time(x'6e6f77', 'subsec') AS time`;
    using plain = new DatabaseSync(":memory:");
    for (const node of [1, 2]) {
      const beforeMs = Date.now();
      const [{ now, parts, stamp, seconds, time, ...rest }] =
        (await execute(node, [`${sql("'NOW'")}, ${implicit}`])).rows;
      assert(beforeMs - 1_000 <= Date.parse(now) && Date.parse(now) <= Date.now() + 1_000, now);
      assertEquals(rest, { ...plain.prepare(sql(`'${now}'`)).get() });
      const expected = now.slice(0, 19).replace("T", " ");
      assertEquals([parts, stamp, seconds, time], [expected, expected, Date.parse(now) / 1000, now.slice(11, 23)]);
      assertEquals(await rowsAt(node, "SELECT typeof(date('now', 'localtime')) AS a"), [{ a: "text" }]);
    }
  });

  await test.step("an index never depends on the time of a write", async () => {
    await execute(
      1,
      ["CREATE TABLE days (at DEFAULT (datetime('now')) CHECK (datetime(at) NOT NULL))"],
      ["CREATE INDEX by_day ON days (date(at))"],
    );
    for (const node of [1, 2]) {
      assertStringIncludes((await execute(node, ["INSERT INTO days VALUES (?)", "now"])).error, "other than 'now'");
      assertStringIncludes((await execute(node, ["INSERT INTO days VALUES (date('now'))"])).error, "CURRENT_TIMESTAMP");
      assertEquals((await execute(node, ["INSERT INTO days DEFAULT VALUES"])).status, 200);
      assertEquals((await execute(node, ["INSERT INTO days VALUES (date(CURRENT_TIMESTAMP))"])).status, 200);
    }
  });

  await test.step("rebuilding a table keeps the rows that refer to it", async () => {
    const child = (name, parent) => [`CREATE TABLE ${name} (customer REFERENCES ${parent} ON DELETE CASCADE)`];
    await execute(
      1,
      ["CREATE TABLE customers (id INTEGER PRIMARY KEY, boss REFERENCES customers ON DELETE CASCADE)"],
      child("orders", "Customers"),
      ["INSERT INTO customers VALUES (1, NULL), (2, 1)"],
      ["INSERT INTO orders VALUES (1), (2), (2)"],
    );
    const copy = [["CREATE TABLE new (id INTEGER PRIMARY KEY)"], ["INSERT INTO new SELECT id FROM customers"]];
    const swap = [['DROP TABLE IF EXISTS main."customers"'], ["ALTER TABLE new RENAME TO customers"]];
    for (const node of [1, 2]) {
      assertStringIncludes((await execute(node, ...copy, ...swap)).error, "would change the rows of orders");
    }
    const advised = [
      child("new_orders", "new"),
      ["INSERT INTO new_orders SELECT * FROM orders"],
      ["DROP TABLE orders"],
      ["ALTER TABLE new_orders RENAME TO orders"],
    ];
    assertEquals(await execute(1, ...copy, ...advised, ...swap), { status: 200, rows: [] });
    await execute(1, ["DELETE FROM customers WHERE id = 1"]);
    assertEquals(await rowsAt(2, "SELECT customer FROM orders"), [{ customer: 2 }, { customer: 2 }]);
  });

  await test.step("a corrupt database is reported, and rebuilt once it is deleted", async () => {
    const path = `${example.dataDir(1)}.db`;
    await example.kill(1);
    rmSync(`${path}-wal`);
    writeFileSync(path, "no database");
    start(1);
    await until("the advice", () => example.nodes.get(1).printed.includes("delete its files"));
    await example.kill(1);
    rmSync(path);
    start(1);
    assertEquals(await rowsAt(1, "SELECT * FROM users"), [{ name: "ann" }]);
  });

  await test.step("kills, a lost disk and a new member lose and double nothing", async () => {
    const acknowledged = [];
    let isWriting = true;
    let attempts = 0;
    let padding = "x".repeat(200_000);
    const writers = Promise.all(Array.from({ length: 4 }, async () => {
      while (isWriting) {
        const insert = ["INSERT INTO writes VALUES (?, ?) RETURNING rowid, id", crypto.randomUUID(), padding];
        const { rows } = await execute(() => attempts++ % 3 + 1, insert);
        acknowledged.push(...rows);
      }
    }));
    const catchesUp = async (node) => {
      const count = acknowledged.length + 20;
      await until("more writes", () => acknowledged.length >= count);
      const [{ last }] = await rowsAt(node, "SELECT max(rowid) AS last FROM writes");
      assert(last >= count, `n${node} read ${last} of ${count} acknowledged rows`);
    };
    try {
      const hasSnapshot = (node) =>
        readdirSync(example.dataDir(node), { recursive: true }).some((name) => name.endsWith(".snap"));
      await until("a snapshot on every node", () => [1, 2, 3].every(hasSnapshot));
      padding = "x".repeat(1_000);
      assertLocked(example);

      for (let round = 0; round < kills; round++) {
        const node = round % 3 + 1;
        const createdMs = () => statSync(`${example.dataDir(node)}.db`).birthtimeMs;
        await catchesUp(node);
        await example.kill(node);
        const before = createdMs();
        start(node);
        await catchesUp(node);
        // In a longer campaign, a node can miss a snapshot, and then restores it.
        if (round < 3) assertEquals(createdMs(), before, "The database was rebuilt instead of resumed");
      }

      await example.kill(3);
      example.loseDisk(3);
      start(3);
      start(4);
      await catchesUp(3);
      await example.call(4, "/query", "answered as soon as the node listens");
      await new MembersClient([example.address(1)]).add("n4", example.address(4));
      await catchesUp(4);
    } finally {
      isWriting = false;
      await writers;
    }
    acknowledged.sort((a, b) => a.rowid - b.rowid);
    for (const node of [1, 2, 3, 4]) {
      assertEquals(await rowsAt(node, "SELECT rowid, id FROM writes ORDER BY rowid"), acknowledged);
    }
  });

  await test.step("a node that stops ends its process, and says why", async () => {
    await postSql(`${example.url(1)}/execute`, [
      ["CREATE TABLE ids (id INTEGER PRIMARY KEY AUTOINCREMENT)"],
      ["INSERT INTO ids VALUES (9223372036854775807), (NULL)"],
    ]);
    const stopped = () => [1, 2, 3, 4].find((node) => example.nodes.get(node).printed.includes("disk is full"));
    await until("the reason", () => stopped() !== undefined);
    await until("the exit", async () => (await postSql(example.url(stopped()), [])).status === 0);
  });
});
