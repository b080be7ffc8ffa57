/**
 * Uses the HTTP API of three real nodes from Chromium: the key browser, pages of other origins, and `EventSource`.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { type Clerk, TokensClient } from "../../mod.ts";
import { nodeCommandLine } from "../../shell/process/node_settings.ts";
import { BrowserPage } from "../runtimes/browser_page.ts";
import { skipsChromium } from "../runtimes/chromium.ts";
import { startRelay } from "../support/cutting_relay.ts";
import { freeAddress } from "../support/free_ports.ts";
import { ProcessCluster } from "../support/process_cluster.ts";
import { until } from "../support/until.ts";
import { click, literal, openBrowser, select, type, untilEditor, untilKeys, untilValue } from "./page_steps.ts";
import { nodeKey } from "../support/node_key.ts";

interface World {
  readonly page: BrowserPage;
  readonly cluster: ProcessCluster;
  readonly clerk: Clerk;
  /** The URL of each node's API, by name. */
  readonly apis: Readonly<Record<string, string>>;
  /** The API that serves the key browser. */
  readonly api: string;
  /** The origins of two empty pages. The nodes list only the first in `--api-origins`. */
  readonly listed: string;
  readonly foreign: string;
}

async function browse(world: World): Promise<void> {
  const { page, clerk } = world;
  const keys = Array.from({ length: 120 }, (_, at) => `users/${1000 + at}`);
  await Promise.all([...keys, "usual", "zebra"].map((key) => clerk.put(key, `value of ${key}`)));
  await page.resize(360, 640);
  await openBrowser(world, "");
  await untilKeys(page, ["users/", "usual", "zebra"]);
  await select(page, "users/");
  await untilValue(page, "location.hash", "#prefix=users/");
  await untilKeys(page, keys.slice(0, 50));
  for (const [button, from] of [["#next", 50], ["#next", 100], ["#previous", 50]] as const) {
    await click(page, button);
    await untilKeys(page, keys.slice(from, from + 50));
    assertEquals(await page.evaluate(`document.getElementById("next").disabled`), from === 100);
  }
  await select(page, "users/1077");
  await untilEditor(page, "value of users/1077");
  assertEquals(await page.evaluate("document.documentElement.scrollWidth <= innerWidth"), true);
  await click(page, "#close");
  await click(page, "#path a");
  await untilKeys(page, ["users/", "usual", "zebra"]);
  await type(page, "prefix", "nothing");
  await page.untilText("#notice", /^No key has this prefix/);
  const requests = await page.evaluate(`performance.getEntriesByType("resource").map((it) => it.name)`) as string[];
  const ranges = requests.filter((url) => url.includes("/v1/keys"));
  assert(ranges.length >= 4 && ranges.every((url) => url.includes("limit=50&values=false")), `${ranges}`);
  assertEquals(requests.filter((url) => !url.startsWith(`${world.api}/v1/`)), []);
}

async function edit(world: World): Promise<void> {
  const { page, clerk } = world;
  const key = "edit/../a?b=%&é+";
  await openBrowser(world, "edit/../");
  await click(page, "#new");
  await type(page, "name", key);
  await type(page, "value", "\ufefffirst\nline");
  await click(page, "#save");
  await page.untilText("#result", /^Saved/);
  assertEquals(await clerk.get(key), "\ufefffirst\nline");
  await click(page, "#close");
  await select(page, key);
  await untilEditor(page, "\ufefffirst\nline");

  for (const [theirs, button, winner] of [["one", "#discard", "one"], ["two", "#overwrite", "mine"]] as const) {
    await type(page, "value", "mine");
    await clerk.put(key, theirs);
    await page.untilText("#result", /has changed since you opened it/);
    await click(page, "#save");
    await page.untilText("#result", /^Not saved: the key has changed/);
    assertEquals([await page.texts("#theirs"), await clerk.get(key)], [[theirs], theirs]);
    await untilEditor(page, "mine");
    await click(page, button);
    await page.untilText("#result", /^(Saved\.)?$/);
    await untilEditor(page, winner);
    assertEquals(await clerk.get(key), winner);
  }

  await click(page, "#new");
  await type(page, "name", key);
  await click(page, "#save");
  await page.untilText("#result", /^Not saved: the key exists already/);
  await click(page, "#discard");

  // While there is an unsaved edit, the editor keeps the key version that it loaded. The delete is conditional on that
  // version, so it fails.
  await type(page, "value", "draft");
  await clerk.put(key, "newer");
  await click(page, "#delete");
  await page.untilText("#result", /^Not deleted/);
  assertEquals(await clerk.get(key), "newer");
  await page.evaluate("answer = false");
  await click(page, "#close");
  await untilEditor(page, "draft");
  await page.evaluate("answer = true");
  await select(page, key);
  await untilEditor(page, "newer");
  await click(page, "#delete");
  await page.untilText("#details", /^The key does not exist/);
  await untilKeys(page, []);
  assertEquals(await clerk.count({ prefix: "edit/" }), 0);
}

async function seeChanges(world: World): Promise<void> {
  const { page, clerk } = world;
  await openBrowser(world, "live/");
  await clerk.put("live/b", "1");
  await select(page, "live/b");
  await untilEditor(page, "1");
  await clerk.put("live/a", "1");
  await clerk.put("live/b", "2");
  await untilKeys(page, ["live/a", "live/b"]);
  await untilEditor(page, "2");
  await clerk.delete("live/a");
  await untilKeys(page, ["live/b"]);
  await page.untilText("#changes li:first-child", /adeleted$/);
  assertEquals(await page.texts("#changes .key"), ["a", "b", "a", "b"]);

  await clerk.put("live/b", "3", { ttlMs: 3_600_000 });
  await page.untilText("#details", /expires/);
  await click(page, "#save");
  await page.untilText("#result", /^Saved/);
  await page.untilText("#details", /expires/);
  assertEquals(typeof await clerk.ttl("live/b"), "number", "saving keeps the TTL");
  for (const [value, shown] of [[new Uint8Array([0, 255]), "00 ff"], ["a\r\nb", "a\nb"]] as const) {
    await clerk.put("live/b", value);
    await untilEditor(page, shown);
    assertEquals(await page.evaluate(`document.getElementById("save").checkVisibility()`), false);
  }
}

async function showMarkup(world: World): Promise<void> {
  const { page, clerk, api } = world;
  const markup = "<script>ran=1</script></textarea><img src=x onerror=ran=1>";
  const injected = `[typeof ran, document.querySelectorAll("img, script:not([type])").length]`;
  await openBrowser(world, "<script>ran=1</script></");
  await clerk.put(markup, markup);
  await untilKeys(page, [markup]);
  await select(page, markup);
  await untilEditor(page, markup);
  await type(page, "value", "mine");
  await clerk.put(markup, markup);
  await click(page, "#save");
  await page.untilText("#theirs", /./);
  await page.untilText("#changes .key", /./);
  for (const selector of ["#key", "#theirs"]) assertEquals((await page.texts(selector))[0], markup);
  assertEquals((await page.texts("#changes .key"))[0], "textarea><img src=x onerror=ran=1>");
  assertEquals(await page.evaluate(injected), ["undefined", 0]);
  await click(page, "#discard");

  await page.open(`${api}/v1/kv/${encodeURIComponent(markup)}`);
  await page.untilText("body", new RegExp(`^${RegExp.escape(markup)}$`));
  assertEquals(await page.evaluate(injected), ["undefined", 0]);
}

async function followLinks(world: World): Promise<void> {
  const { page, clerk, api } = world;
  for (const key of ["pad", "pad ", "pad\u00a0", "pad\n"]) await clerk.put(`link/${key}`, `[${key}]`);
  await page.open(`${api}/#key=link/pad+`);
  await page.untilText("#state", /^Live$/);
  await untilEditor(page, "[pad ]");
  await page.untilText("#keys .key", /./);
  assertEquals(await page.texts("#keys .key"), ["pad", "pad\\n", "pad ", "padU+00A0"]);
  assertEquals([await page.texts("#keys .space"), await page.texts("#key .space")], [[" "], [" "]]);
  await select(page, "link/pad");
  await untilEditor(page, "[pad]");
  await untilValue(page, "location.hash", "#prefix=link/&key=link/pad");
  await page.evaluate("history.back()");
  await untilEditor(page, "[pad ]");

  await type(page, "value", "draft");
  await page.evaluate("var asked = 0; confirm = () => asked++ > 0");
  await select(page, "link/pad");
  await untilValue(page, "[asked, location.hash]", [1, "#prefix=link/&key=link/pad+"]);
  await click(page, "#close");
  await untilValue(page, "location.hash", "#prefix=link/");
}

async function editJson(world: World): Promise<void> {
  const { page, clerk } = world;
  await clerk.put("json/a", '{"id": 12345678901234567890, "tags": []}');
  await openBrowser(world, "json/");
  await select(page, "json/a");
  await untilEditor(page, '{\n  "id": 12345678901234567890,\n  "tags": []\n}');
  await click(page, "#format");
  await untilEditor(page, await clerk.get("json/a"));
  await click(page, "#format");
  await type(page, "value", '{\n  "id": 12345678901234567891,');
  await click(page, "#save");
  await page.untilText("#result", /not valid JSON/);
  await type(page, "value", '{\n  "id": 12345678901234567891\n}');
  await click(page, "#save");
  await page.untilText("#result", /^Saved/);
  assertEquals(await clerk.get("json/a"), '{"id":12345678901234567891}');
}

/** Reads and writes from a page of `origin`. Returns what the page has read and which keys it has changed. */
async function useFrom(origin: string, { page, clerk, api }: World): Promise<unknown[]> {
  await clerk.deletePrefix("cross/");
  await clerk.put("cross/delete", "var included = 1");
  await page.open(origin);
  await page.untilText("h1", /^Empty$/);
  await page.evaluate(`(async (v1) => {
    const read = (path) => fetch(v1 + path).then((response) => response.ok, () => false);
    const write = (path, init) => fetch(v1 + path, init).catch(() => {});
    const add = (html) => new Promise((resolve) => {
      const element = Object.assign(document.createElement(html.tag), html, { onload: resolve, onerror: resolve });
      document.body.append(element);
    });
    const events = new EventSource(v1 + "watch?prefix=");
    const isWatching = new Promise((resolve) => {
      events.onopen = () => resolve(true);
      events.onerror = () => resolve(false);
    });
    const reads = [await read("kv/cross/delete"), await read("keys"), await isWatching];
    events.close();
    await add({ tag: "script", src: v1 + "kv/cross/delete" });
    await write("kv/cross/put", { method: "PUT", body: "x" });
    await write("kv/cross/delete", { method: "DELETE" });
    // A browser sends this request without a CORS preflight.
    await write("append/cross/append", { method: "POST", body: "x", mode: "no-cors" });
    globalThis.reads = [...reads, typeof included];
  })(${literal(`${api}/v1/`)})`);
  await untilValue(page, "typeof reads", "object");
  const { entries } = await clerk.keys({ prefix: "cross/" });
  return [await page.evaluate("reads"), entries.map(({ key }) => key)];
}

async function useFromOtherOrigins(world: World): Promise<void> {
  const { page, listed, foreign, api } = world;
  page.expectedErrors = /Failed to load resource|CORS policy|frame-ancestors|Refused to execute script/;
  assertEquals(await useFrom(listed, world), [[true, true, true, "undefined"], ["cross/append", "cross/put"]]);
  assertEquals(await useFrom(foreign, world), [[false, false, false, "undefined"], ["cross/delete"]]);
  // In a frame, a foreign page could trick the user into clicking "Delete".
  page.expectedErrors = null;
  await page.evaluate(`document.body.append(Object.assign(document.createElement("iframe"), { src: "${api}/" }))`);
  await until("the frame to be refused", () => page.errors.some((error) => error.includes("frame-ancestors")));
  await page.open("about:blank");
  page.errors.length = 0;
}

async function watchAcrossKill({ page, cluster, clerk, apis, listed }: World): Promise<void> {
  await page.open(listed);
  await page.untilText("h1", /^Empty$/);
  // Open one stream to each node. The leader's stream breaks and resumes, and the other two stay open during the
  // election.
  await page.evaluate(`var seen = ${literal(Object.values(apis))}.map((api) => {
    const [events, own] = [new EventSource(api + "/v1/watch?prefix=kill/"), { starts: 0, values: [] }];
    events.addEventListener("start", () => own.starts++);
    events.addEventListener("reset", () => own.values.push("reset"));
    events.addEventListener("put", ({ data }) => own.values.push(JSON.parse(data).value));
    return own;
  })`);
  await untilValue(page, "seen.every(({ starts }) => starts > 0)", true);
  const written: string[] = [];
  const write = async (count: number): Promise<void> => {
    for (let left = count; left > 0; left--) {
      await clerk.put(`kill/${left % 3}`, String(written.length));
      written.push(String(written.length));
    }
  };
  await write(10);
  const leader = await cluster.leader();
  await Promise.all([write(10), cluster.kill(leader)]);
  await write(10);
  cluster.start(leader);
  await untilValue(page, `seen[${cluster.ids.indexOf(leader)}].starts > 1`, true);
  await write(10);
  await untilValue(page, "seen.map(({ values }) => values)", [written, written, written]);
}

async function enterToken(world: World): Promise<void> {
  const { page, cluster, clerk } = world;
  await clerk.put("shop/a", "1");
  await using first = new TokensClient(cluster.addresses);
  const admin = await first.add({ name: "root", admin: true, read: true, write: true, prefix: null });
  await using tokens = new TokensClient(cluster.addresses, { token: admin });
  const reader = await tokens.add({ name: "reader", admin: false, read: true, write: false, prefix: "shop/" });
  const use = async (token: string): Promise<void> => {
    await type(page, "token", token);
    await click(page, "#use");
  };
  await openBrowser(world, "shop/", /^Not live$/);
  await page.untilText("#notice", /needs an access token/);
  await use("wrong.token");
  await page.untilText("#notice", /does not know the client's token/);
  await use(reader);
  await page.untilText("#state", /^Live$/);
  await select(page, "shop/a");
  await type(page, "value", "2");
  await click(page, "#save");
  await page.untilText("#result.bad", /reader/);
  await click(page, "#access");
  await use(admin);
  await click(page, "#save");
  await page.untilText("#result", /^Saved/);
  await openBrowser(world, "shop/");
  await select(page, "shop/a");
  await untilEditor(page, "2");
}

async function loseResponses(world: World): Promise<void> {
  const { page, clerk, api } = world;
  let losses = 0;
  await using relay = await startRelay({
    target: () => new URL(api).host,
    cuts: (direction, request) => direction === "response" && /^PUT|^mine/.test(request) && losses-- > 0,
  });
  await openBrowser({ ...world, api: `http://${relay.address}` }, "lost/");
  // Chromium resends a request once for each idle connection that it has, and then the user does.
  for (const count of [1, Infinity]) {
    losses = count;
    await click(page, "#new");
    await type(page, "name", `lost/${count}`);
    await type(page, "value", "mine");
    await click(page, "#save");
    if ((await page.untilText("#result", /^Saved|^Not saved|^Not confirmed/))[0] === "Not confirmed") {
      losses = 0;
      await click(page, "#save");
    }
    assertEquals((await page.untilText("#result", /^Saved|^Not saved/))[0], "Saved");
    assertEquals(await clerk.get(`lost/${count}`), "mine");
  }
  await page.open("about:blank");
}

async function showSingleNode({ page }: World): Promise<void> {
  const [http, listen] = [freeAddress(), freeAddress()];
  await using cluster = ProcessCluster.start({
    count: 1,
    commandLine: (settings) => nodeCommandLine({ ...settings, http, api: { listen } }),
  });
  await cluster.leader();
  await page.open(`http://${http}/`);
  await page.untilText("#state", /^The only member answers/);
  const isCentered = `((stage, node) => Math.abs(node.x + node.width / 2 - stage.x - stage.width / 2) < 20 &&
    node.top > stage.top && node.bottom < stage.bottom
  )(...["#stage", "#stage .node"].map((it) => document.querySelector(it).getBoundingClientRect()))`;
  await untilValue(page, isCentered, true);
  await page.follow("#browser");
  await page.untilText("#notice", /^The store has no keys yet/);
  await page.open("about:blank");
}

function serveEmptyPage(): Deno.HttpServer<Deno.NetAddr> {
  const html = '<!doctype html><link rel="icon" href="data:,"><h1>Empty</h1>';
  const options = { hostname: "127.0.0.1", port: 0, onListen: () => {} };
  return Deno.serve(options, () => new Response(html, { headers: { "content-type": "text/html" } }));
}

Deno.test({
  name: "the HTTP API works in Chromium",
  ignore: await skipsChromium(),
  async fn(test) {
    await using cleanup = new AsyncDisposableStack();
    const origin = (): string => `http://127.0.0.1:${cleanup.use(serveEmptyPage()).addr.port}`;
    const [listed, foreign] = [origin(), origin()];
    const apis = Object.fromEntries(["n1", "n2", "n3"].map((id) => [id, `http://${freeAddress()}`]));
    const cluster = cleanup.use(ProcessCluster.start({
      clientTimeoutMs: 60_000,
      commandLine: (settings) =>
        nodeCommandLine({
          ...settings,
          nodeKey,
          api: { listen: new URL(apis[settings.id] ?? "").host, origins: [listed] },
        }),
    }));
    const clerk = cleanup.use(cluster.client());
    const page = cleanup.use(await BrowserPage.start());
    for (const api of Object.values(apis)) {
      await until(`${api} to listen`, () => fetch(api).then((response) => response.text()).then(Boolean, () => false));
    }
    const world = { page, cluster, clerk, apis, api: apis.n1 ?? "", listed, foreign };
    const steps = {
      "on a phone, the key browser opens a folder, pages through it, and loads one page at a time": browse,
      "it creates, edits and deletes with compare-and-set": edit,
      "it shows changes as they arrive": seeChanges,
      "each key has a link, and whitespace in its name is visible": followLinks,
      "it formats JSON, and changes no token of it": editJson,
      "a save that is resent does not conflict with itself": loseResponses,
      "markup in a key or value stays text": showMarkup,
      "a page of another origin can neither read nor write, unless --api-origins lists it": useFromOtherOrigins,
      "an EventSource misses nothing when the leader is killed": watchAcrossKill,
      "the key browser asks for an access token, and has exactly that token's rights": enterToken,
      "the status page draws a single node, and links to the key browser": showSingleNode,
    };
    for (const [name, body] of Object.entries(steps)) {
      const isPassed = await test.step(name, async () => {
        // Chromium logs every response with an error status, including those that the page handles.
        page.expectedErrors = /Failed to load resource/;
        await page.resize(1_200, 800);
        await body(world);
        assertEquals(page.errors, []);
      });
      // A failed step can leave an unsaved edit, whose dialog would block the next navigation.
      if (!isPassed) break;
    }
  },
});
