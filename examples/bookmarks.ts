/**
 * Bookmarks in a collection, with indexes, a bulk load, tenants, a transaction, a job and a migration.
 * `docs/modelling.md` and the pages that continue it explain each part. It runs as one process, in memory:
 *
 *     deno run -A examples/bookmarks.ts
 */
import { KvServer } from "@balsa/balsa";
import { collection, CollectionError, transact, typed } from "@balsa/balsa/collections";

await using server = await KvServer.inMemory();
await using clerk = server.clerk();

const owners = collection(clerk, "app/owners", { schema: typed<{ name: string; checked: number }>() });
const bookmarks = collection(clerk, "app/bookmarks", {
  schema: typed<{ owner: string; url: string; tags: string[]; savedAt: number; deletedAt?: number }>(),
  unique: { url: ["owner", "url"] },
  indexes: { byTime: ["owner", "deletedAt", "savedAt"], byTag: ["owner", "tags[]"] },
});
await bookmarks.sync(); // builds missing indexes, and waits for a cluster that is starting

const save = (url: string, savedAt: number) => bookmarks.insert({ owner: "ada", url, tags: ["ci"], savedAt });
const { id } = await save("a.example", 1);
await save("b.example", 2);
await save("c.example", 3);
await save("a.example", 4).catch((error) => {
  if (!(error instanceof CollectionError)) throw error;
  console.log(error.code, error.index); // taken url
});

await bookmarks.update(id, (old) => ({ ...old, tags: [...old.tags, "raft"] }));
console.log((await bookmarks.getBy("url", ["ada", "a.example"]))?.tags); // [ "ci", "raft" ]
console.log(await bookmarks.get("missing"), await bookmarks.delete("missing")); // null false

await owners.put({ id: "ada", name: "Ada", checked: 0 }); // an upsert: inserts or replaces
await owners.put({ id: "guest", name: "Guest", checked: 0 }, { ttlMs: 60_000 });

function* rows() {
  for (let n = 0; n < 2_000; n++) yield { id: `row${n}`, owner: "eve", url: `${n}.example`, tags: [], savedAt: n };
}
console.log(await bookmarks.insertMany(rows())); // 2000

function bookmarksOf(owner: string) {
  return {
    newest: () => bookmarks.list({ index: "byTime", equals: [owner, null], reverse: true, limit: 2 }),
    async get(id: string) {
      const record = await bookmarks.get(id);
      return record?.owner === owner ? record : null;
    },
  };
}
console.log((await bookmarksOf("ada").newest()).records.map(({ url }) => url)); // [ "c.example", "b.example" ]
console.log(await bookmarksOf("eve").get(id)); // null

const { records } = await bookmarks.list({ limit: 3 });
const theirOwners = await owners.getMany(records.map(({ owner }) => owner));
console.log(theirOwners.map((owner) => owner?.name)); // [ "Ada", "Ada", "Ada" ]

await bookmarks.update(id, (old) => ({ ...old, deletedAt: 9 }));
console.log(await bookmarks.count({ index: "byTime", equals: ["ada", null] })); // 2

const checks = clerk.queue<string>("app/checks");

const visit = (url: string, savedAt: number) =>
  transact(clerk, async (tx) => {
    const known = await bookmarks.getBy("url", ["ada", url], { tx });
    if (known !== null) return await bookmarks.update(known.id, (old) => ({ ...old, savedAt }), { tx });
    if (await bookmarks.count({ index: "url", equals: ["ada"], tx }) >= 4) return null;
    tx.add(checks.prepare("ada"));
    return await bookmarks.insert({ owner: "ada", url, tags: [], savedAt }, { tx });
  });
await Promise.all([visit("b.example", 5), visit("d.example", 5), visit("e.example", 5)]);
console.log(await bookmarks.count({ index: "url", equals: ["ada"] })); // 4

const worker = checks.work((job) =>
  transact(clerk, (tx) => owners.update(job.data, (old) => ({ ...old, checked: old.checked + 1 }), { tx }), { job })
);
await checks.drained();
await worker.close();
console.log(await owners.get("ada")); // { id: "ada", name: "Ada", checked: 1 }

const next = collection(clerk, "app/owners", { indexes: { byName: ["name"] } });
await next.sync({
  onProgress({ index, done, total }) {
    console.log(index, done, total); // byName 2 2
  },
});

type Either = { name?: string; title?: string; checked: number };
const renamed = collection(clerk, "app/owners", { schema: typed<Either>() });
const withTitle = ({ name = "", ...old }: Either) => ({ title: name, ...old });

await renamed.update("guest", (old) => ({ ...withTitle(old), checked: 1 }));
console.log((await renamed.list()).records.map((owner) => withTitle(owner).title)); // [ "Ada", "Guest" ]

await renamed.migrate("name-to-title", withTitle, {
  onProgress({ done, total }) {
    console.log(done, total); // 2 2
  },
});
console.log(await renamed.get("ada")); // { id: "ada", title: "Ada", checked: 1 }
