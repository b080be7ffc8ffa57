/**
 * Bookmarks as typed JSON, with a unique index, a secondary index and newest-first paging. `docs/modelling.md` explains
 * each part. It runs as one process, in memory:
 *
 *     deno run -A examples/bookmarks.ts
 */
import { KvServer, step } from "@balsa/balsa";

await using server = await KvServer.inMemory();
await using clerk = server.clerk();

interface Bookmark {
  id: number;
  url: string;
  tags: string[];
  savedAt: string; // read it with new Date(savedAt)
}

const pad = (id: number) => String(id).padStart(15, "0");
const recordKey = (id: number) => `bookmarks/${pad(id)}`;
const urlKey = (url: string) => `by_url/${encodeURIComponent(url)}`;
const tagPrefix = (tag: string) => `by_tag/${encodeURIComponent(tag)}/`;

function indexKeys({ id, url, tags }: Bookmark): string[] {
  if (tags.length > 50) throw new RangeError("A bookmark can have at most 50 tags");
  return [urlKey(url), ...tags.map((tag) => tagPrefix(tag) + pad(id))];
}

function putSteps(bookmark: Bookmark) {
  const key = recordKey(bookmark.id);
  return [step.putJson(key, bookmark), ...indexKeys(bookmark).map((index) => step.putJson(index, key))];
}

/** Returns null if the URL is taken. */
async function add(url: string, tags: string[]): Promise<Bookmark | null> {
  const bookmark = { id: await clerk.increment("last_id"), url, tags, savedAt: new Date().toISOString() };
  const isAdded = await clerk.transaction({ compare: [{ key: urlKey(url), version: 0 }], then: putSteps(bookmark) });
  return isAdded ? bookmark : null;
}

await add("https://a.example", ["ci"]);
await add("https://b.example", ["ci", "deno"]);
await add("https://c.example", ["ci"]);
await add("https://d.example", ["ci/cd"]);
console.log(await add("https://a.example", [])); // null

async function byUrl(url: string): Promise<Bookmark | null> {
  const key = await clerk.getJson<string>(urlKey(url));
  return key === null ? null : await clerk.getJson<Bookmark>(key);
}

console.log((await byUrl("https://b.example"))?.id, await byUrl("https://z.example")); // 2 null

async function byTag(tag: string, cursor: string | null) {
  const page = await clerk.rangeJson<string>({ prefix: tagPrefix(tag), reverse: true, limit: 2, cursor });
  const records = await clerk.getManyJson<Bookmark>(page.entries.map(({ value }) => value));
  // A record may have been changed or deleted between the two reads.
  const bookmarks = records.flatMap(({ value }) => value?.tags.includes(tag) ? [value] : []);
  return { bookmarks, cursor: page.cursor };
}

const first = await byTag("ci", null);
console.log(first.bookmarks.map(({ id }) => id)); // [ 3, 2 ]
const second = await byTag("ci", first.cursor);
console.log(second.bookmarks.map(({ id }) => id), second.cursor); // [ 1 ] null

/** Deletes the bookmark if `change` returns null. Returns false if it is missing, or its new URL is taken. */
async function edit(id: number, change: (old: Bookmark) => Bookmark | null): Promise<boolean> {
  const key = recordKey(id);
  while (true) {
    const { value: old, version } = await clerk.getWithVersionJson<Bookmark>(key);
    if (old === null) return false;
    const next = change(structuredClone(old));
    const compare = [{ key, version }];
    if (next !== null && next.url !== old.url) {
      const owner = await clerk.getJson<string>(urlKey(next.url));
      if (owner !== null && owner !== key) return false;
      compare.push({ key: urlKey(next.url), version: 0 });
    }
    const deletes = indexKeys(old).map((index) => step.delete(index));
    const writes = next === null ? [step.delete(key)] : putSteps({ ...next, id });
    if (await clerk.transaction({ compare, then: [...deletes, ...writes] })) return true;
  }
}

await Promise.all(["raft", "talk"].map((tag) => edit(1, (old) => ({ ...old, tags: [...old.tags, tag].sort() }))));
console.log((await byUrl("https://a.example"))?.tags); // [ "ci", "raft", "talk" ]
console.log(await edit(1, (old) => ({ ...old, url: "https://b.example" }))); // false
console.log(await edit(2, () => null), await clerk.count({ prefix: tagPrefix("deno") })); // true 0

const all = await Array.fromAsync(clerk.scanJson<Bookmark>({ prefix: "bookmarks/" }));
console.log(all.map(({ value }) => value.id)); // [ 1, 3, 4 ]

await using watch = clerk.watchJson<Bookmark>({ prefix: "bookmarks/" });
await watch.started;
await add("https://e.example", []);
for await (const event of watch) {
  if (event.kind === "put") console.log(event.value.url); // https://e.example
  break;
}
