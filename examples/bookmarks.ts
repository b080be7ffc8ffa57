/**
 * Bookmarks in a collection, with a unique index, paging, a transaction and a job. `docs/modelling.md` explains
 * each part. It runs as one process, in memory:
 *
 *     deno run -A examples/bookmarks.ts
 */
import { KvServer } from "@balsa/balsa";
import { collection, CollectionError, transact, typed } from "@balsa/balsa/collections";

await using server = await KvServer.inMemory();
await using clerk = server.clerk();

const bookmarks = collection(clerk, "app/bookmarks", {
  schema: typed<{ owner: string; url: string; tags: string[]; savedAt: number }>(),
  unique: { url: ["owner", "url"] },
  indexes: { byTime: ["owner", "savedAt"], byTag: ["owner", "tags[]"] },
});
await bookmarks.sync(); // builds missing indexes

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

const newest = { index: "byTime", equals: ["ada"], reverse: true, limit: 2 } as const;
const first = await bookmarks.list(newest);
console.log(first.records.map(({ url }) => url)); // [ "c.example", "b.example" ]
const second = await bookmarks.list({ ...newest, cursor: first.cursor });
console.log(second.records.length, second.cursor); // 1 null

console.log(await bookmarks.count({ index: "byTag", equals: ["ada", "raft"] })); // 1
for await (const { url } of bookmarks.scan({ index: "byTime", equals: ["ada"], from: 2, to: 3 })) {
  console.log(url); // b.example
}

const owners = collection(clerk, "app/owners", { schema: typed<{ checked: number }>() });
const checks = clerk.queue<string>("app/checks");

await transact(clerk, async (tx) => {
  await owners.insert({ id: "bob", checked: 0 }, { tx });
  await bookmarks.insert({ owner: "bob", url: "d.example", tags: [], savedAt: 5 }, { tx });
  tx.add(checks.prepare("bob"));
});

const worker = checks.work((job) =>
  transact(clerk, (tx) => owners.update(job.data, (old) => ({ ...old, checked: old.checked + 1 }), { tx }), { job })
);
await checks.drained();
await worker.close();
console.log(await owners.get("bob")); // { id: "bob", checked: 1 }

const next = collection(clerk, "app/bookmarks", { indexes: { byUrl: ["url"] } });
await next.sync({
  onProgress({ index, done, total }) {
    console.log(index, done, total); // byUrl 4 4
  },
});

await using watch = clerk.watchJson<{ url: string }>({ prefix: "app/bookmarks/" });
await watch.started;
await save("e.example", 6);
const { value: event } = await watch.next();
if (event?.kind === "put") console.log(event.value.url); // e.example
