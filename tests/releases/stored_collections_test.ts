/** Tests that the collection which a release has stored works in every later release. */
import { assertEquals, assertGreater, assertRejects } from "@std/assert";
import * as collections from "../../kv/collections/mod.ts";
import { parseCatalog } from "../../kv/state/collections/catalog.ts";
import * as balsa from "../../mod.ts";
import { slow } from "../support/slow.ts";
import { until } from "../support/until.ts";
import { awkward, halfBuilt, name, plain, ready, values, writeCollectionData } from "./data/collection_data.ts";
import { StoredData } from "./data/stored_data.ts";
import { releases } from "./releases.ts";

const { collection, CollectionError } = collections;
const total = awkward.length + plain.length + 1;

async function checkCollection(node: Pick<balsa.KvServerOptions, "dataDir" | "platform">): Promise<void> {
  await using server = await balsa.KvServer.start({ ...node, listen: "none", onEvent() {} });
  await using clerk = server.clerk();
  const things = collection(clerk, name, ready);
  const next = collection(clerk, name, { unique: halfBuilt });
  const catalog = async () => parseCatalog(await clerk.get(`${name}@meta/catalog`))!.indexes;
  const refusedBy = async (write: Promise<unknown>) => (await assertRejects(() => write, CollectionError)).index;
  const stored = await catalog();
  assertEquals(stored.length, 4);

  assertEquals(await things.count(), total);
  const byCity = await Array.fromAsync(things.scan({ index: "byCity" }));
  assertEquals(byCity.filter(({ place }) => place), awkward);
  for (const [at, value] of values.entries()) {
    const record = awkward[at]!;
    assertEquals(await things.get(record.id), record);
    assertEquals((await things.list({ index: "byTag", equals: [value] })).records, [record]);
    assertEquals((await things.list({ index: "byCity", equals: [value], to: 0.1 })).records, [record]);
    if (value === null) continue;
    assertEquals(await things.getBy("code", value), record);
    assertEquals(await refusedBy(things.insert({ code: value })), "code");
  }

  // The store finishes the half-built index by itself. It binds a writer that does not declare it.
  await until("the builds", async () => (await catalog()).every(({ kept }) => kept));
  assertEquals(await refusedBy(things.insert({ rank: plain[0]!.rank })), "rank");
  const ranks = (await Array.fromAsync(next.scan({ index: "rank" }))).map(({ rank }) => rank);
  assertEquals(ranks, [0.5, ...[...awkward, ...plain].map(({ rank }) => rank)].sort((one, other) => one - other));
  assertEquals(await catalog(), stored.map((index) => ({ ...index, ready: true, kept: true })));

  assertGreater((await things.insert({})).id, (await next.getBy("rank", 0.5))!.id);

  // A delete leaves an entry behind if it computes another key than the release did.
  await Promise.all((await Array.fromAsync(things.scan())).map(({ id }) => things.delete(id)));
  assertEquals((await clerk.keys()).entries.map(({ key }) => key), [`${name}@meta/catalog`]);
}

for (const { name: release } of releases.slice(releases.findIndex(({ name }) => name === "0.14.0") + 1)) {
  slow.test(`data of ${release}: a collection keeps its records and indexes`, async () => {
    // The collection was written within minutes of the file that dates the archive.
    await using data = await StoredData.of(release, { laterMs: 3_600_000 });
    const { dataDir, platform } = await data.soleNodeIn("collections", "n1", 1);
    await checkCollection({ dataDir, platform });
  });
}

slow.test("data of this code: a collection keeps its records and indexes", async () => {
  using stack = new DisposableStack();
  const out = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  await writeCollectionData({ balsa }, collections, out);
  await checkCollection({ dataDir: `${out}/collections/n1` });
});
