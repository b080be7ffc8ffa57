/**
 * Tests in Chromium that the key browser shows only what it knows to be true, and words failures in the user's terms.
 *
 * @module
 */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { collection, typed } from "../../kv/collections/mod.ts";
import { nodeCommandLine } from "../../shell/process/node_settings.ts";
import { freeAddress } from "../support/free_ports.ts";
import { ProcessCluster } from "../support/process_cluster.ts";
import { until } from "../support/until.ts";
import { keyBrowserTests, openKey, outcomeOf, save, tokenFor, useToken } from "./key_browser_world.ts";
import { click, openBrowser, select, type, untilEditor, untilKeys, untilValue } from "./page_steps.ts";

const test = keyBrowserTests();
const hourMs = 3_600_000;

test("a record keeps its indexes, and a refusal gives the store's reason", async (world) => {
  const { page, clerk } = world;
  const links = collection(clerk, "links", { schema: typed<{ url: string }>(), unique: { url: ["url"] } });
  await links.sync();
  for (const id of ["a", "<i>b"]) await links.insert({ id, url: id });
  await openKey(world, "links/a");
  assertEquals(await save(page, '{"url": "new"}'), "Saved.");
  assertEquals((await links.getBy("url", "new"))?.id, "a");
  const taken = 'Not saved: the record "<i>b" has the same url, which must be unique; use another value.';
  assertEquals(await save(page, '{"url": "<i>b"}'), taken);
  assertEquals(await save(page, '{"url": "typo}'), "Not saved: this is not valid JSON; see line 1, column 9.");
  await click(page, "#format");
  assertMatch(await outcomeOf(page, "#save"), /^Not saved: a record of a collection must be a JSON object.*column 9/);
  assertEquals(await outcomeOf(page, "#delete"), "Deleted.");
  assertEquals(await links.getBy("url", "new"), null);

  await click(page, "#new");
  await type(page, "name", 'links/c: "d"');
  assertEquals(await save(page, '{"url": "<i>b"}'), taken);
  await type(page, "name", "links@i/mine");
  assertMatch(await outcomeOf(page, "#save"), /^Not saved: the store maintains this key for a collection/);
});

test("a queue's job is read-only, but a key that only resembles one is not", async (world) => {
  const { page, clerk } = world;
  await clerk.queue("mail").add({ to: "ada" });
  const keys = (await clerk.keys({ prefix: "mail/" })).entries.map(({ key }) => key);
  assertEquals(keys.length, 2);
  await clerk.put("npm/@jobs/cli", "1.0");
  for (const key of [...keys, "npm/@jobs/cli"]) {
    await openKey(world, key);
    const offered = await page.evaluate(
      `["save", "delete"].map((id) => document.getElementById(id).checkVisibility())`,
    );
    assertEquals(offered, keys.includes(key) ? [false, false] : [true, true], key);
  }
});

test("a double click answers no conflict, and a key that has expired says what it would lose", async (world) => {
  const { page, clerk } = world;
  await clerk.put("a", "1", { ttlMs: hourMs });
  await openKey(world, "a");
  await type(page, "value", "mine");
  await clerk.expire("a", 1);
  await until("the key to expire", async () => (await clerk.getWithVersion("a")).version === 0);
  let writes = 0;
  await page.evaluate(`var sent = 0, send = fetch; fetch = (url, init) => (sent += !!init.method, send(url, init))`);
  const conflictsOnce = async (button: string, outcome: RegExp): Promise<void> => {
    await page.doubleClick(button, () => page.untilText("#result", outcome));
    assertEquals(await page.evaluate("sent"), ++writes);
  };
  await conflictsOnce("#save", /^Not saved/);
  await page.untilText("#result", /has expired or was deleted\. Created again, it has no TTL/);
  await clerk.put("a", "2");
  await conflictsOnce("#overwrite", /Version \d+ is:/);
  await clerk.put("a", "3");
  await page.doubleClick("#overwrite", () => page.untilText("#theirs", /^3$/));
  assertEquals([await page.evaluate("sent"), await clerk.get("a")], [3, "3"]);
});

test("a key that expires during a read is not taken for one without a TTL", async (world) => {
  const { page, clerk } = world;
  await clerk.put("a", "1", { ttlMs: hourMs });
  await openKey(world, "a");
  await type(page, "value", "mine");
  world.proxy = async (request, forward) => {
    const response = await forward(request);
    if (response.status !== 304) return response;
    await clerk.expire("a", 1);
    await until("the key to expire", async () => (await clerk.getWithVersion("a")).version === 0);
    return response;
  };
  await page.untilText("#result", /has changed since you opened it/);
  assertMatch(await outcomeOf(page, "#save"), /has expired or was deleted/);
});

test("a save that is refused is not repeated without the TTL", async (world) => {
  const { page, clerk } = world;
  await clerk.put("a", "1", { ttlMs: hourMs });
  await openKey(world, "a");
  world.proxy = async (request, forward) =>
    request.url.includes("keepTtl") ? new Response("", { status: 400 }) : await forward(request);
  assertMatch(await save(page, "2"), /^Not saved/);
  assert(await clerk.ttl("a") !== null);
});

test("the expiry time follows the store, with and without a save", async (world) => {
  const { page, clerk } = world;
  await clerk.put("a", "1", { ttlMs: hourMs });
  await openKey(world, "a");
  await page.untilText("#details", /expires/);
  await clerk.expire("a", null);
  assertEquals(await save(page, "2"), "Saved.");
  assertMatch((await page.texts("#details")).join(), /1 byte$/);
  await clerk.expire("a", hourMs);
  await page.untilText("#details", /expires/);
});

test("a key outside the prefix stays current", async (world) => {
  const { page, clerk } = world;
  await clerk.put("a/1", "old");
  await openKey(world, "a/1");
  await type(page, "prefix", "b/");
  await page.untilText("#notice", /^No key/);
  for (const value of ["new", "newer"]) {
    await clerk.put("a/1", value);
    await untilEditor(page, value);
  }
});

test("a replayed save shows the value that has replaced it", async (world) => {
  const { page, clerk } = world;
  await clerk.put("a", "1");
  await openKey(world, "a");
  world.proxy = async (request, forward) => {
    const response = await forward(request);
    if (request.method !== "PUT" || response.headers.has("idempotent-replayed")) return response;
    return new Response("", { status: 502 });
  };
  await type(page, "value", "mine");
  await click(page, "#save");
  await page.untilText("#result.bad", /502/);
  await clerk.put("a", "theirs");
  await page.untilText("#changes li:nth-child(2)", /./);
  assertEquals(await outcomeOf(page, "#save"), "Saved, but the key has changed again since.");
  await untilEditor(page, "theirs");
});

test('"Saved." disappears when the user types on', async (world) => {
  await world.clerk.put("a", "1");
  await openKey(world, "a");
  assertEquals(await save(world.page, "2"), "Saved.");
  await type(world.page, "value", "23");
  assertEquals(await world.page.texts("#result"), [""]);
});

test("the value disappears with the token", async (world) => {
  const { page, clerk } = world;
  await clerk.put("shop/a", "secret");
  const token = await tokenFor(world, "shop/");
  await openBrowser(world, "shop/", /^Not live$/);
  await useToken(page, token);
  await select(page, "shop/a");
  await untilEditor(page, "secret");
  await useToken(page, "");
  await untilEditor(page, "");
  await untilKeys(page, []);
  await useToken(page, token);
  await untilEditor(page, "secret");
});

test("a token for a prefix opens on that prefix", async (world) => {
  await world.clerk.put("shop/a", "1");
  const token = await tokenFor(world, "shop/");
  await openBrowser(world, "", /^Not live$/);
  await useToken(world.page, token);
  await untilKeys(world.page, ["shop/a"]);
  await world.page.untilText("#state", /^Live$/);
});

test("rows show the names of their keys whole, however long the prefix is", async (world) => {
  const { page, clerk } = world;
  await page.resize(360, 640);
  const folder = `tenants/${crypto.randomUUID()}/invoices/`;
  const long = `${"x".repeat(80)}1`;
  const labels = [[folder, ["invoices/", "7", long]], [folder.replaceAll("/", ":"), ["…"]]] as const;
  for (const [prefix, [first, ...others]] of labels) {
    const keys = ["", "7", long].map((name) => prefix + name);
    for (const key of keys) await clerk.put(key, "");
    await openBrowser(world, prefix);
    await untilKeys(page, keys);
    const dimmed = first + prefix.slice(-12);
    assertEquals(
      await page.texts("#keys .key"),
      first === "…" ? [dimmed, `${dimmed}7`, dimmed + long] : [first, ...others],
    );
    const isCut = `[...document.querySelectorAll("html, #keys .key")].some((it) => it.scrollWidth > it.clientWidth)`;
    assertEquals(await page.evaluate(isCut), false);
  }
});

test("the URL has the page number", async (world) => {
  const { page, clerk, api } = world;
  const keys = Array.from({ length: 120 }, (_, at) => `k${1000 + at}`);
  await Promise.all(keys.map((key) => clerk.put(key, "")));
  await openBrowser(world, "k");
  await click(page, "#next");
  await select(page, "k1060");
  await untilValue(page, "location.hash", "#prefix=k&page=2&key=k1060");
  for (const number of [3, 9]) {
    await page.open(`${api}/#prefix=k&page=${number}`);
    await untilKeys(page, keys.slice(100));
    await click(page, "#previous");
    await untilKeys(page, keys.slice(50, 100));
  }
  await page.evaluate("history.back()");
  await untilKeys(page, keys.slice(100));
});

test("JSON of several lines is not broken without a question", async (world) => {
  const { page, clerk } = world;
  await clerk.put("a", '{\n"n": 1\n}');
  await openKey(world, "a");
  await page.evaluate("var asked = 0; confirm = () => asked++ > 0");
  await type(page, "value", '{\n"n": 2');
  await click(page, "#save");
  assertEquals(await page.evaluate("[asked, result.textContent]"), [1, ""]);
  assertEquals(await save(page, '{\n"n": 2\n}'), "Saved.");
  assertEquals([await page.evaluate("asked"), await clerk.get("a")], [1, '{\n"n": 2\n}']);
});

test("a delete that conflicts shows the new value, and can then delete it", async (world) => {
  const { page, clerk } = world;
  await clerk.put("a", "1");
  await openKey(world, "a");
  await type(page, "value", "draft");
  await clerk.put("a", "newer");
  assertMatch(await outcomeOf(page, "#delete"), /^Not deleted: the key has changed/);
  assertEquals(await page.texts("#conflict:not([hidden]) #theirs"), ["newer"]);
  assertEquals(await outcomeOf(page, "#delete"), "Deleted.");
});

test("the focus stays in the editor after a save by keyboard", async (world) => {
  const { page } = world;
  await openBrowser(world, "");
  await click(page, "#new");
  await type(page, "name", "a");
  // The answer waits for a frame, in which Chromium takes the focus from a disabled button.
  world.proxy = async (request, forward) => {
    if (request.method === "PUT") await page.evaluate("new Promise(requestAnimationFrame)");
    return await forward(request);
  };
  for (const [control, focused] of [["#name", "key"], ["#save", "save"]] as const) {
    await page.press(control, "Enter");
    await page.untilText("#result", /^Saved/);
    await untilValue(page, "document.activeElement.id", focused);
  }
});

test("a refusal names no internal call", async (world) => {
  await openBrowser(world, "");
  await click(world.page, "#new");
  await type(world.page, "name", "k".repeat(5_000));
  assertMatch(await save(world.page, "1"), /^Not saved: (?!.*(?:Cannot|putIfVersion))/);
});

test('it is not "Live" beside a frozen node or without a majority', async ({ page }) => {
  const listen = freeAddress();
  await using cluster = ProcessCluster.start({
    commandLine: (settings) => nodeCommandLine({ ...settings, api: settings.id === "n1" ? { listen } : undefined }),
  });
  await using clerk = cluster.client();
  const api = `http://${listen}`;
  await clerk.put("a", "1");
  await until(`${api} to listen`, () => fetch(api).then((response) => response.text()).then(Boolean, () => false));
  await openKey({ page, api }, "a");

  cluster.pause("n1");
  await page.untilText("#state.bad", /^Not live: \S+ does not answer/).finally(() => cluster.resume("n1"));
  await page.untilText("#state.good", /^Live$/);

  await cluster.kill("n2", "n3");
  await page.untilText("#state.bad", /^Not live: .*majority/);
  assertMatch(await save(page, "2"), /^Not saved: .*majority/);
  cluster.start("n2");
  await page.untilText("#state.good", /^Live$/);
  assertEquals(await outcomeOf(page, "#save"), "Saved.");
});
