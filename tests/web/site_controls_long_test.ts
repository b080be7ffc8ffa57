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
import { untilValue } from "./page_steps.ts";
import { playgroundSteps } from "./playground_steps.ts";

const contentTypes: Readonly<Record<string, string>> = { html: "text/html", js: "text/javascript", css: "text/css" };

function serve(directory: string): Deno.HttpServer<Deno.NetAddr> {
  return Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: () => {} }, async (request) => {
    const path = decodeURIComponent(new URL(request.url).pathname);
    const headers = { "content-type": contentTypes[path.split(".").at(-1) ?? ""] ?? "application/octet-stream" };
    return new Response(await Deno.readFile(directory + path), { headers });
  });
}

async function searchFor(page: BrowserPage, query: string): Promise<void> {
  await page.evaluate(
    `((it) => (it.value = "${query}", it.dispatchEvent(new Event("input"))))(document.querySelector("#search input"))`,
  );
}

async function findStaticMethod(page: BrowserPage, site: string): Promise<void> {
  await page.open(`${site}/index.html`);
  for (const name of ["KvServer.start", "RaftServer.start", "Clerk.put"]) {
    await searchFor(page, name);
    await untilValue(page, `document.querySelector("#search a b")?.textContent`, name);
  }
}

async function findExplanation(page: BrowserPage, site: string): Promise<void> {
  await page.open(`${site}/index.html`);
  const guides = { transact: "transactions.html#transactions-on-collections", watch: "store.html#watches" };
  for (const [query, guide] of Object.entries(guides)) {
    await searchFor(page, query);
    await untilValue(page, `document.querySelector('#search a[href^="docs/"]')?.getAttribute("href")`, `docs/${guide}`);
  }
}

async function useContentsOnPhone(page: BrowserPage, site: string): Promise<void> {
  await page.resize(390, 700);
  await page.open(`${site}/docs/store.html`);
  await page.click(".on-page summary");
  await page.click('.on-page [href="#watches"]');
  await page.untilText("h2:target", /^Watches$/);
  await page.resize(1280, 720);
}

async function openPlaygroundFromGuide(page: BrowserPage, site: string): Promise<void> {
  await page.open(`${site}/docs/playground.html`);
  await page.follow('article a[href="playground/index.html"]');
  await page.untilText("#stage .name", /^n1$/);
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
    ...playgroundSteps,
    "the playground's guide links to it": openPlaygroundFromGuide,
    "on a phone, a guide has a table of contents": useContentsOnPhone,
    "a search for a call finds the guide that explains it before the others": findExplanation,
    "a search for a method finds its reference first": findStaticMethod,
    "each link to a type parameter has a target": followTypeParameters,
  };
  for (const [name, body] of Object.entries(steps)) await test.step(name, () => body(page, site, directory));
  assertEquals(page.errors, []);
});
