/**
 * Tests in Chromium how the key browser shows collections and takes tokens, and how both pages report a limit.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { collection } from "../../kv/collections/mod.ts";
import { startWithApi } from "../../kv/http/node.ts";
import { Clerk, KvServer, TokensClient } from "../../mod.ts";
import type { BrowserPage } from "../runtimes/browser_page.ts";
import { TestCertificates } from "../support/certificates.ts";
import { freeAddress } from "../support/free_ports.ts";
import { directoryIn, keyBrowserTests, openKey, outcomeOf, save, tokenFor, useToken } from "./key_browser_world.ts";
import { click, literal, openBrowser, select, type, untilEditor, untilKeys, untilValue } from "./page_steps.ts";

const test = keyBrowserTests();

async function addUsers(clerk: Clerk, name = "users") {
  const users = collection(clerk, name, {
    unique: { email: ["email"] },
    indexes: { place: ["team", "zip"], tags: ["tags[]"] },
  });
  await users.sync();
  await users.insertMany([
    { id: "ada", email: "ada@example.com", team: "red", zip: "10115", tags: ["a"] },
    { id: "alan", email: "alan@example.com", team: "red", zip: 10115, tags: [] },
    { id: "grace", email: "grace@example.com", team: "blue", zip: "00123", tags: ["a", "b"] },
  ]);
  return users;
}

const untilIds = (page: BrowserPage, ids: readonly string[]): Promise<void> =>
  untilValue(page, `[...document.querySelectorAll("#rows th")].map((it) => it.textContent)`, ids);

async function find(page: BrowserPage, index: string, ...values: string[]): Promise<void> {
  const choose = `(by.value = ${literal(index)}, by.dispatchEvent(new Event("change")), by.selectedIndex >= 0)`;
  await untilValue(page, choose, true);
  await page.evaluate(`${literal(values)}.forEach((text, at) => values.children[at].value = text)`);
  await click(page, "#find");
}

/** Goes from the list of keys to the table, finds a user by email, and edits that record. */
async function editGrace(page: BrowserPage): Promise<void> {
  await page.untilText("#collections a", /users$/);
  await click(page, "#collections a");
  await find(page, "email", "grace@example.com");
  await untilIds(page, ["grace"]);
  await click(page, "#rows td");
  await page.untilText("#details", /^Version/);
  assertEquals(await save(page, '{"id": "grace", "email": "grace@example.com", "team": "green"}'), "Saved.");
  await page.untilText("#rows td", /^green$/);
}

test("a record is found by any index, and the search has a link", async (world) => {
  const { page, clerk, api } = world;
  await addUsers(clerk);
  await openBrowser(world, "");
  await editGrace(page);
  const searches = [
    ["team,zip", ["red"], ["alan", "ada"]],
    ["team,zip", ["red", "10115"], ["ada", "alan"]],
    ["team,zip", ["green", ""], ["grace"]],
    ["tags[]", ["a"], ["ada"]],
    ["", ["alan"], ["alan"]],
    ["email", ["nobody"], []],
  ] as const;
  for (const [index, values, ids] of searches) {
    await find(page, index, ...values);
    await untilIds(page, ids);
  }
  await page.untilText("#found", /^No record has exactly this value/);
  await page.open(`${api}/#prefix=users/&table=email&is=ada@example.com`);
  await untilIds(page, ["ada"]);
  assertEquals(await page.evaluate("[by.value, values.children[0].value]"), ["email", "ada@example.com"]);
  await page.open(`${api}/#prefix=none/&table=`);
  await page.untilText("#found.bad", /no such collection/);
});

test("a table pages, follows changes under a pressed mouse, and shows its cells as stored", async (world) => {
  const { page, clerk, api } = world;
  const ids = Array.from({ length: 60 }, (_, at) => `r${10 + at}`);
  await collection(clerk, "t").insertMany(ids.map((id) => ({ id, n: 0 })));
  await clerk.put("t/r10", '{"id":"x","n":12345678901234567890,"<b>":"<img src=x>\\u202e"}');
  await page.resize(360, 640);
  await page.open(`${api}/#prefix=t/&table=`);
  await untilIds(page, ids.slice(0, 50));
  assertEquals(await page.texts("#columns th"), ["id", "n", "<b>"]);
  assertEquals(await page.texts("#rows tr:first-child > *"), ["r10", "12345678901234567890", "<img src=x>U+202E"]);
  assertEquals(await page.evaluate("document.documentElement.scrollWidth <= innerWidth"), true);
  await click(page, "#later");
  await untilIds(page, ids.slice(50));
  await page.untilText("#found", /^10 of 60 records · page 2$/);
  await page.hover("#rows td");
  await page.whilePressed(async () => {
    await clerk.put("t/r60", '{"n":1}');
    await page.untilText("#rows td", /^1$/);
  });
  await untilEditor(page, '{\n  "n": 1\n}');
});

test("a long number finds no neighbour, and a write keeps the selected text", async (world) => {
  const { page, clerk, api } = world;
  await collection(clerk, "t", { indexes: { n: ["n"] } }).sync();
  await clerk.put("t/a", '{"n":1234567890123456789}');
  await clerk.put("t/b", '{"n":1234567890123456790}');
  await page.open(`${api}/#prefix=t/&table=n&is=1234567890123456790`);
  await page.untilText("#found", /of 2 records/);
  const ids = await page.texts("#rows th");
  await page.evaluate(`getSelection().selectAllChildren(rows.querySelector("tr:last-child td"))`);
  await clerk.put("t/c", "{}");
  await page.untilText("#found", /of 3 records/);
  assertEquals([ids, await page.evaluate("String(getSelection())")], [["b"], "1234567890123456790"]);
});

test("the keys of indexes are hidden and read-only, but keys that resemble them are not", async (world) => {
  const { page, clerk } = world;
  await clerk.put("me@i/note", "mine");
  await openBrowser(world, "");
  await addUsers(clerk);
  await page.untilText("#changes .key", /grace/);
  await page.untilText("#collections a", /^users$/);
  await untilKeys(page, ["me@i/", "users/"]);
  assertEquals(await page.texts("#changes .key"), ["users/grace", "users/alan", "users/ada"]);
  const [entry] = (await clerk.keys({ prefix: "users@i/" })).entries;
  for (const key of [entry?.key ?? "", "users@meta/catalog", "me@i/note"]) {
    await openKey(world, key);
    const offered = `["save", "delete"].filter((id) => document.getElementById(id).checkVisibility()).length`;
    assertEquals(await page.evaluate(offered), key === "me@i/note" ? 2 : 0, key);
  }
});

test("what is no token is called so, and the page names the token in use", async (world) => {
  const { page, clerk } = world;
  await clerk.put("shop/a", "1");
  const token = await tokenFor(world, "shop/");
  await openBrowser(world, "shop/", /^Not live$/);
  await useToken(page, "wrong");
  await page.untilText("#notice", /this is no access token; a token has the form NAME\.SECRET/);
  assertEquals(await page.texts("#access"), ["Invalid token"]);
  await useToken(page, `Bearer ${token}`);
  await untilKeys(page, ["shop/a"]);
  assertEquals(await page.texts("#access"), ["Token: app"]);
});

test("a record's id cannot be edited, unlike that of other JSON", async (world) => {
  const { page, clerk } = world;
  await addUsers(clerk);
  await clerk.put("plain/a", '{"id":"a"}');
  await openKey(world, "plain/a");
  assertEquals(await save(page, '{"id": "b"}'), "Saved.");
  await openKey(world, "users/ada");
  assertMatch(await save(page, '{"id": "eve"}'), /^Not saved: the key decides a record's id, so it must be "ada"/);
  await click(page, "#new");
  await type(page, "name", "users/7");
  assertMatch(await save(page, '{"id": 7}'), /it must be "7"/);

  // This token cannot read the catalog.
  await useToken(page, await tokenFor(world, "users/"));
  await page.evaluate("var asked = ''; confirm = (question) => !!(asked = question)");
  assertEquals(await outcomeOf(page, "#save"), "Saved.");
  assertMatch(String(await page.evaluate("asked")), /its id remains "7"/);
});

test("a new key and a typed prefix stay in a folder whose name has a line break", async (world) => {
  const { page, clerk } = world;
  await clerk.put("a\r\nb/old", "");
  await openBrowser(world, "a\r\nb/");
  await click(page, "#new");
  await page.press("#name", "End");
  await page.press("#name", "n");
  assertEquals(await save(page, "1"), "Saved.");
  await untilKeys(page, ["a\r\nb/n", "a\r\nb/old"]);
  await page.press("#prefix", "End");
  await page.press("#prefix", "o");
  await untilKeys(page, ["a\r\nb/old"]);
});

test("a conflict is laid out like the edit, and a value that is too large is named", async (world) => {
  const { page, clerk } = world;
  await clerk.put("a", '{"n":1}');
  await openKey(world, "a");
  await type(page, "value", '{"n": 2}');
  await clerk.put("a", '{"n":3}');
  assertMatch(await outcomeOf(page, "#save"), /^Not saved: the key has changed/);
  assertEquals(await page.texts("#theirs"), ['{\n  "n": 3\n}']);
  // Chromium takes long to lay out a mebibyte.
  await page.evaluate(`value.value = JSON.stringify(["é".repeat(2 ** 19)]); value.hidden = true`);
  assertEquals(await outcomeOf(page, "#overwrite"), "Not saved: the value has more than 1048576 bytes.");
});

test("it works mounted under a path", async (world) => {
  const { page, clerk, api } = world;
  await addUsers(clerk);
  const outside: string[] = [];
  world.proxy = (request, forward) => {
    if (!request.url.startsWith(`${api}/admin/store`)) outside.push(request.url);
    return forward(new Request(request.url.replace("/admin/store", ""), request));
  };
  await page.open(`${api}/admin/store`);
  await editGrace(page);
  await page.untilText("#state", /^Live$/);
  await click(page, "#path a");
  await select(page, "users/");
  await untilKeys(page, ["users/ada", "users/alan", "users/grace"]);
  assertEquals(outside, []);
});

test("it works over TLS, with a token for a prefix", async (world) => {
  const { cleanup } = world;
  const tls = (await TestCertificates.make()).of("node");
  const listen = freeAddress();
  const options = { id: "n1", peers: { n1: listen }, listen, tls, dataDir: await directoryIn(world) };
  const node = cleanup.use(await startWithApi({ listen: "127.0.0.1:0" }, options, KvServer.start));
  const clerk = cleanup.use(new Clerk([node.address], { tls }));
  for (const name of ["shop/users", "other/users"]) await addUsers(clerk, name);
  const tokens = cleanup.use(new TokensClient([node.address], { tls }));
  await tokens.add({ name: "root", admin: true, read: true, write: true, prefix: null });
  const token = await tokens.add({ name: "app", admin: false, read: true, write: true, prefix: "shop/" });
  await using page = await world.page.another({ acceptsAnyCertificate: true });
  page.expectedErrors = world.page.expectedErrors;
  assertMatch(node.apiUrl, /^https:/);
  await openBrowser({ page, api: node.apiUrl }, "", /^Not live$/);
  await useToken(page, token);
  await editGrace(page);
  await page.untilText("#state", /^Live$/);
  await page.evaluate(`location.hash = "prefix=other/users/&table="`);
  await page.untilText("#found.bad", /only for keys that begin with "shop\/"/);
  await untilIds(page, []);
});

test("the status page warns while the store refuses writes, and no longer", async (world) => {
  const { page, cleanup } = world;
  const http = freeAddress();
  const options = { listen: "127.0.0.1:0", http, quotaBytes: 2 ** 20, dataDir: await directoryIn(world) };
  const clerk = cleanup.use(cleanup.use(await KvServer.start(options)).clerk());
  const put = (at: number) => clerk.put(`k/${at}`, "x".repeat(8_000)).then(() => null, ({ code }) => code);
  let refusal = null;
  for (let at = 0; refusal === null; at++) refusal = await put(at);
  assertEquals(refusal, "storeFull");
  await page.open(`http://${http}/`);
  await page.untilText("#state.bad", /^The store is full/);
  await clerk.deletePrefix("k/");
  await page.untilText("#state.good", /^The only member answers/);
});
