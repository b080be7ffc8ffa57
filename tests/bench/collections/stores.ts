/**
 * The same records and indexes in a collection, in `node:sqlite`, and in kvdex on a local Deno KV. Each syncs a write
 * before it returns.
 *
 * @module
 */
/// <reference lib="deno.unstable" />
import { DatabaseSync } from "node:sqlite";
import { collection } from "../../../kv/collections/mod.ts";
import type { Clerk } from "../../../mod.ts";
import { declaration, expect, pageRecords, type User, userOf, usersBelow } from "./users.ts";

const kvdexPackage = "jsr:@olli/kvdex@3.6.7";

type Awaitable<Result> = Result | Promise<Result>;

export interface Store {
  /** Stores the first users in bulk, and returns their ids. */
  fill(count: number): Awaitable<string[]>;
  /** Returns the new record's id. */
  insert(user: User): Awaitable<string>;
  move(id: string, team: string): Awaitable<void>;
  delete(id: string): Awaitable<void>;
  get(id: string): Awaitable<User | null>;
  getByEmail(email: string): Awaitable<User | null>;
  /** Returns a page of a team's newest members. */
  newest(team: string): Awaitable<readonly User[]>;
  count(team: string): Awaitable<number>;
}

/** Works on whole tables, each with a name of its own. */
export interface Loader {
  /** Stores the first users in a new table. */
  load(table: string, count: number, isIndexed: boolean): Awaitable<unknown>;
  /** Builds both indexes of a table that has none. */
  build(table: string): Awaitable<void>;
}

export function openBalsa(clerk: Clerk): Store & Loader {
  const users = collection(clerk, "users", declaration);
  return {
    load: (table, count, isIndexed) =>
      collection(clerk, table, isIndexed ? declaration : {}).insertMany(usersBelow(count)),
    build: (table) => collection(clerk, table, declaration).sync(),
    async fill(count) {
      await users.sync();
      await users.insertMany(usersBelow(count));
      return await Array.fromAsync(users.scan(), ({ id }) => id);
    },
    count: (team) => users.count({ index: "byTeam", equals: [team] }),
    insert: async (user) => (await users.insert(user)).id,
    move: async (id, team) => expect(await users.update(id, (old) => ({ ...old, team })) !== null),
    delete: async (id) => expect(await users.delete(id)),
    get: (id) => users.get(id),
    getByEmail: (email) => users.getBy("email", email),
    newest: async (team) =>
      (await users.list({ index: "byTeam", equals: [team], reverse: true, limit: pageRecords })).records,
  };
}

/** The fields are columns, the id is the row's own, and the statements are prepared. */
export function openSqlite(path: string): Store & Loader {
  const database = new DatabaseSync(path);
  database.exec("pragma journal_mode = wal; pragma synchronous = full");
  const build = (table: string): void =>
    database.exec(`create unique index ${table}ByEmail on ${table} (email);
      create index ${table}ByTeam on ${table} (team, createdAt)`);
  function load(table: string, count: number, isIndexed: boolean): void {
    database.exec(
      `begin; create table ${table} (id integer primary key, email text, team text, createdAt integer, bio text)`,
    );
    if (isIndexed) build(table);
    const insert = database.prepare(`insert into ${table} values (null, :email, :team, :createdAt, :bio)`);
    for (const user of usersBelow(count)) insert.run(user);
    database.exec("commit");
  }
  load("users", 0, true);
  const members = database.prepare("select count(*) as count from users where team = ?");
  const insert = database.prepare("insert into users values (null, :email, :team, :createdAt, :bio)");
  const move = database.prepare("update users set team = ? where id = ?");
  const remove = database.prepare("delete from users where id = ?");
  const byId = database.prepare("select * from users where id = ?");
  const byEmail = database.prepare("select * from users where email = ?");
  const newest = database.prepare(`select * from users where team = ? order by createdAt desc limit ${pageRecords}`);
  return {
    load,
    build,
    count: (team) => members.get(team)?.count as number,
    fill(count) {
      database.exec("begin");
      const ids = Array.from({ length: count }, (_, n) => String(insert.run(userOf(n)).lastInsertRowid));
      database.exec("commit; pragma wal_checkpoint(truncate)");
      return ids;
    },
    insert: (user) => String(insert.run(user).lastInsertRowid),
    move: (id, team) => expect(move.run(team, id).changes === 1),
    delete: (id) => expect(remove.run(id).changes === 1),
    get: (id) => byId.get(id) as User,
    getByEmail: (email) => byEmail.get(email) as User,
    newest: (team) => newest.all(team) as User[],
  };
}

/** Returns null if kvdex cannot be loaded. It has no index of two fields, but its ids sort by time. */
export async function openKvdex(path: string): Promise<Store | null> {
  const library = await import(Deno.env.get("KVDEX") ?? kvdexPackage).catch((error) => {
    if (Deno.env.has("KVDEX")) throw error;
    return null;
  });
  if (library === null) return null;
  const indexed = library.collection(library.model(), { indices: { email: "primary", team: "secondary" } });
  const database = library.kvdex({ kv: await Deno.openKv(path), schema: { users: indexed } });
  const { users } = database;
  return {
    async fill(count) {
      for (let n = 0; n < count;) {
        const batch = database.atomic((schema: { users: unknown }) => schema.users);
        for (const end = Math.min(n + 40, count); n < end; n++) batch.add(userOf(n));
        expect((await batch.commit()).ok);
      }
      const ids: string[] = [];
      await users.forEach(({ id, value }: { id: string; value: User }) => ids[value.createdAt] = id);
      return ids;
    },
    async insert(user) {
      const { ok, id } = await users.add(user);
      expect(ok);
      return id;
    },
    move: async (id, team) => expect((await users.update(id, { team }, { strategy: "merge-shallow" })).ok),
    delete: (id) => users.delete(id),
    count: (team) => users.countBySecondaryIndex("team", team),
    get: async (id) => (await users.find(id))?.value,
    getByEmail: async (email) => (await users.findByPrimaryIndex("email", email))?.value,
    async newest(team) {
      const { result } = await users.findBySecondaryIndex("team", team, { reverse: true, limit: pageRecords });
      return result.map(({ value }: { value: User }) => value);
    },
  };
}
