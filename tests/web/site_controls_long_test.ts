/**
 * Tests the playground's controls and the API reference's search and links in Chromium. `browser_long_test.ts` has
 * the tests of the site that every commit must pass.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { buildSite } from "../../tools/site.ts";
import { BrowserPage } from "../runtimes/browser_page.ts";
import { skipsChromium } from "../runtimes/chromium.ts";
import { until } from "../support/until.ts";
import { click, untilValue } from "./page_steps.ts";

const contentTypes: Readonly<Record<string, string>> = { html: "text/html", js: "text/javascript", css: "text/css" };

function serve(directory: string): Deno.HttpServer<Deno.NetAddr> {
  return Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: () => {} }, async (request) => {
    const path = decodeURIComponent(new URL(request.url).pathname);
    const headers = { "content-type": contentTypes[path.split(".").at(-1) ?? ""] ?? "application/octet-stream" };
    return new Response(await Deno.readFile(directory + path), { headers });
  });
}

/** Returns the moment that the playground shows after its next two frames, in milliseconds. */
async function shownMs(page: BrowserPage): Promise<number> {
  const frame = "await new Promise(requestAnimationFrame);";
  return Number(await page.evaluate(`(async () => { ${frame} ${frame} return line.value; })()`));
}

async function stepAfterPause(page: BrowserPage, site: string): Promise<void> {
  await page.open(`${site}/docs/playground/index.html#live`);
  await page.untilText("#tally", /acknowledged/);
  await click(page, "#play");
  for (let steps = 0; steps < 12; steps++) {
    const beforeMs = await shownMs(page);
    await click(page, "#forward");
    await until(`a step from ${beforeMs} ms`, async () => await shownMs(page) > beforeMs);
  }
}

async function replayScene(page: BrowserPage, site: string): Promise<void> {
  for (const [id, control] of [["election", '[data-scene="election"]'], ["nodes-3", '[href="#nodes-3"]']] as const) {
    await page.open(`${site}/docs/playground/index.html#${id}`);
    await page.untilText("#play", /^Pause$/);
    await page.untilText("#stage .name", /^n1$/);
    await click(page, "#play");
    await page.untilText("#play", /^Play$/);
    await click(page, control);
    await page.untilText("#play", /^Pause$/);
  }
}

async function findStaticMethod(page: BrowserPage, site: string): Promise<void> {
  await page.open(`${site}/index.html`);
  for (const name of ["KvServer.start", "RaftServer.start", "Clerk.put"]) {
    const field = `document.querySelector("#search input")`;
    await page.evaluate(`${field}.value = "${name}"; ${field}.dispatchEvent(new Event("input"))`);
    await untilValue(page, `document.querySelector("#search a b")?.textContent`, name);
  }
}

async function followTypeParameters(page: BrowserPage, site: string, directory: string): Promise<void> {
  const files = [...Deno.readDirSync(`${directory}/api/~`)].map(({ name }) => `api/~/${name}`)
    .filter((path) => Deno.readTextFileSync(`${directory}/${path}`).includes("#type_param_"));
  assert(files.length > 0);
  await page.open(`${site}/index.html`);
  const broken = await page.evaluate(`(async (files) => {
    const pages = new Map();
    const parse = async (url) => new DOMParser().parseFromString(await (await fetch(url)).text(), "text/html");
    const load = (url) => pages.get(url) ?? pages.set(url, parse(url)).get(url);
    const broken = [];
    for (const file of files) {
      for (const link of (await load("/" + file)).querySelectorAll('[href*="#type_param_"]')) {
        const { pathname, hash } = new URL(link.getAttribute("href"), new URL(file, location.origin));
        if ((await load(pathname)).getElementById(hash.slice(1)) === null) broken.push(pathname + hash);
      }
    }
    return broken;
  })(${JSON.stringify(files)})`);
  assertEquals(broken, []);
}

Deno.test("the site's controls work in Chromium", { ignore: await skipsChromium() }, async (test) => {
  await using cleanup = new AsyncDisposableStack();
  const directory = await Deno.makeTempDir({ prefix: "balsa-site-" });
  cleanup.defer(() => Deno.remove(directory, { recursive: true }));
  await buildSite(directory);
  const site = `http://127.0.0.1:${cleanup.use(serve(directory)).addr.port}`;
  const page = cleanup.use(await BrowserPage.start());
  const steps = {
    'each "Step" after "Pause" moves on': stepAfterPause,
    "a click on the current scene replays it": replayScene,
    "a search for a method finds its reference first": findStaticMethod,
    "each link to a type parameter has a target": followTypeParameters,
  };
  for (const [name, body] of Object.entries(steps)) await test.step(name, () => body(page, site, directory));
  assertEquals(page.errors, []);
});
