/**
 * Tests the built site in Chromium. There, the stand-ins in `tools/browser.ts` replace Node's modules. The live page of
 * a real node is tested in `e2e/http/monitoring_long_test.ts`.
 *
 * @module
 */
import { assert, assertEquals, assertNotEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { pathToFileURL } from "node:url";
import { scenes } from "../../web/playground/scenes.ts";
import { run } from "../../tools/run.ts";
import { rootPath } from "../../tools/targets.ts";
import { BrowserPage } from "../runtimes/browser_page.ts";
import { skipsChromium } from "../runtimes/chromium.ts";
import { replaySeed } from "../simulation/reports/trace_replay.ts";
import { Subprocess } from "../support/subprocess.ts";
import { until } from "../support/until.ts";

/** A guide that the test adds to `docs/`. The site's builder must pick it up without any configuration. */
const newGuide = `# Tips & \`<tricks>\`

\`\`\`ts
const tag = "<b>";
\`\`\`

\`\`\`console
$ balsa get color
blue
\`\`\`

\`\`\`ts
${"// 120 columns ".padEnd(120, "-")}
\`\`\`

## Zebras & \`<i>stripes</i>\`

A quagga is no \`<img src=missing>\` in Zürich.

| code | "meaning" | what next |
| - | - | - |
| \`a_rather_long_name_of_an_error\` | \`another_name_that_cannot_wrap\` | \`and_a_third_one_of_that_kind\` |
`;

/** Builds the site as a user does, in a copy of the checkout that has a space in its path and one more guide. */
async function buildInCopy(directory: string): Promise<string> {
  const copy = `${directory}/my projects`;
  await Deno.mkdir(copy);
  const list = "git ls-files -z --cached --others --exclude-standard";
  await run("sh", ["-c", `${list} | tar --null -T - --ignore-failed-read -c | tar -x -C "$0"`, copy], rootPath);
  await Deno.writeTextFile(`${copy}/docs/tips.md`, newGuide);
  await run(Deno.execPath(), ["task", "build:site"], copy);
  return `${copy}/site`;
}

/** Runs `deno task serve` in the copy, and returns the site's URL. */
async function serveSite(directory: string, cleanup: AsyncDisposableStack): Promise<string> {
  const server = cleanup.use(new Subprocess([Deno.execPath(), "task", "serve", "0"], { cwd: `${directory}/..` }));
  // The task forwards SIGTERM to the server, which a SIGKILL would leave running.
  cleanup.defer(() => server.stop("SIGTERM"));
  await server.prints("playground/\n");
  const url = new URL(/http:\S+playground\//.exec(server.output)[0]);
  assertStringIncludes(await Deno.readTextFile(`${rootPath}docs/playground.md`), `:4507${url.pathname}>`);
  const redirected = await fetch(url.href.slice(0, -1));
  assertEquals(redirected.url, url.href);
  assertStringIncludes(await redirected.text(), "playground.js");
  return `${url.origin}/site`;
}

/** Opens one of the playground's scenes (scripted demos), and lets it run at full speed. */
async function startScene(page: BrowserPage, site: string, id: string): Promise<void> {
  await page.open(`${site}/docs/playground/index.html#${id}`);
  // The page catches startup errors, and shows them instead of the nodes.
  const [shown] = await page.untilText("#stage .name, main", /^n1$|(?:scene cannot start|playground cannot start).*/);
  assertEquals(shown, "n1");
  await page.evaluate(`document.getElementById("speed").value = 4`);
}

/** Waits until the drawing of the cluster shows a leader whose name matches `name`; returns the name. */
async function untilLeader(page: BrowserPage, name = "n\\d"): Promise<string> {
  const [, leader = ""] = await page.untilText("#stage .node.leader .name", new RegExp(`^(${name})$`));
  return leader;
}

async function killTheLeader(page: BrowserPage, site: string): Promise<void> {
  await startScene(page, site, "live");
  await page.untilText("#tally", /acknowledged/);
  const leader = await untilLeader(page);
  await page.click("#kill");
  await page.untilText("#stage .node.off .name", new RegExp(`^${leader}$`));
  await untilLeader(page, `(?!${leader})n\\d`);
  const [writes] = await page.untilText("#tally", /^\d+/);
  await page.untilText("#tally", new RegExp(`^(?!${writes} )\\d+ writes`));
}

async function resizePlayground(page: BrowserPage, site: string): Promise<void> {
  await startScene(page, site, "live");
  await page.evaluate(`addEventListener("error", (event) => console.error(event.message))`);
  for (const width of [390, 844, 360, 1280]) {
    await page.resize(width, 800);
    const fits = "stage.viewBox.baseVal.width === stage.clientWidth";
    await until("the drawing to fit", async () => await page.evaluate(fits) === true);
    const [writes] = await page.untilText("#tally", /^\d+/);
    await page.untilText("#tally", new RegExp(`^(?!${writes} )\\d+ writes`));
    assert(Number(await page.evaluate("document.documentElement.scrollWidth")) <= width);
  }
}

async function seeFrontPage(page: BrowserPage, site: string): Promise<void> {
  for (const width of [390, 1280]) {
    await page.resize(width, 700);
    await load(page, `${site}/index.html`);
    assert(Number(await page.evaluate("document.images[0].getBoundingClientRect().bottom")) < 700);
  }
}

async function replayTrace(page: BrowserPage, site: string, directory: string): Promise<void> {
  await replaySeed(2, { chaosMs: 2_000, focus: "coups" }, `${directory}/replay.html`);
  await page.open(`${site}/replay.html`);
  await untilLeader(page);
  assertNotEquals(await page.texts("#logs td"), []);
  const [end] = await page.untilText("#time", /.+/);
  await page.click("#line", 0.1);
  await page.untilText("#time", new RegExp(`^(?!${RegExp.escape(end)}$).`));
}

/** Opens a page, and waits until it has loaded with its styles, scripts and images. */
async function load(page: BrowserPage, address: string): Promise<void> {
  await page.open(address);
  const isLoaded = `location.href === ${JSON.stringify(address)} && document.readyState === "complete"`;
  await until(`${address} to load`, async () => await page.evaluate(isLoaded) === true);
}

async function readNewGuide(page: BrowserPage, site: string): Promise<void> {
  await load(page, `${site}/index.html`);
  assertEquals(await page.texts('#all-guides a[href="docs/tips.html"]'), ["Tips & <tricks>"]);
  await load(page, `${site}/docs/tips.html`);
  const color = (selector: string): Promise<unknown> =>
    page.evaluate(`getComputedStyle(document.querySelector("${selector}")).color`);
  assertNotEquals(await color(".hljs-keyword"), await color("pre code"));
  await page.allowClipboard();
  for (const [at, code] of ['const tag = "<b>";', "balsa get color"].entries()) {
    await page.click(`.block:nth-of-type(${at + 1}) button`);
    await page.untilText(`.block:nth-of-type(${at + 1}) button`, /^Copied$/);
    await page.evaluate("navigator.clipboard.readText().then((text) => document.title = `pasted ${text}`)");
    await page.untilText("title", new RegExp(`^pasted ${RegExp.escape(code)}$`));
  }
}

async function fitPhone(page: BrowserPage, site: string, directory: string): Promise<void> {
  const guides = [...Deno.readDirSync(`${directory}/docs`)].map(({ name }) => `docs/${name}`)
    .filter((path) => path.endsWith(".html"));
  const others = [
    "index.html",
    "raft/core/leader.ts.html",
    "api/index.html",
    "api/~/Clerk.html",
    "api/~/replicate.html",
  ];
  const tooWide: string[] = [];
  await page.resize(360, 740);
  for (const path of [...guides, ...others]) {
    await load(page, `${site}/${path}`);
    if (Number(await page.evaluate("document.documentElement.scrollWidth")) > 360) tooWide.push(path);
    if (await page.evaluate(anyScrolls("table")) === true) tooWide.push(`a table of ${path}`);
  }
  await load(page, `${site}/docs/tips.html`);
  const label = await page.evaluate(`getComputedStyle(document.querySelector("td + td"), "::before").content`);
  await page.resize(1200, 800);
  assertEquals(tooWide, []);
  assertStringIncludes(String(label), "meaning");
}

/** Returns an expression for whether an element that matches `selector` scrolls sideways. */
function anyScrolls(selector: string): string {
  return `[...document.querySelectorAll("${selector}")].some((one) => one.scrollWidth > one.clientWidth)`;
}

async function fitLaptop(page: BrowserPage, site: string): Promise<void> {
  await page.resize(1280, 800);
  for (const path of ["index.html", "docs/store.html", "api/~/Clerk.html", "docs/tips.html"]) {
    await load(page, `${site}/${path}`);
    assertEquals(await page.evaluate(anyScrolls("pre")), false, path);
  }
  // A line of 120 columns does not wrap either: its block is as high as the other block of one line.
  const heights = await page.evaluate(`[...document.querySelectorAll("pre")].map((one) => one.offsetHeight)`);
  assert(Array.isArray(heights));
  assertEquals(heights[2], heights[0]);
}

/** Returns a statement that types `text` into a field. */
function typing(selector: string, text: string): string {
  const field = `document.querySelector("${selector}")`;
  return `${field}.value = ${JSON.stringify(text)}; ${field}.dispatchEvent(new Event("input"));`;
}

/** Searches from a page in a subfolder. `site` may be a `file:` URL. */
async function search(page: BrowserPage, site: string): Promise<void> {
  await load(page, `${site}/api/~/Clerk.html`);
  const find = async (query: string, selector: string, expected: string): Promise<void> => {
    await page.evaluate(typing("#search input", query));
    await page.untilText(`#search ${selector}`, new RegExp(`^${RegExp.escape(expected)}$`));
  };
  await find("testMachine", "b", "testMachine");
  await find("clerk putIfVersion", "b", "Clerk.putIfVersion");
  await find("quagga zür", "a:first-child b", "Zebras & <i>stripes</i>");
  assertEquals(await page.texts("#search mark"), ["quagga", "Zürich"]);
  assertStringIncludes((await page.texts("#search span")).join(), "no <img src=missing> in");
  await find("<img src=xqzxqzxqz>", "p", 'Nothing found for "<img src=xqzxqzxqz>"');
  await find("quaga", "mark", "quagga");
  await page.follow("#search a");
  await page.untilText("h2:target", /^Zebras/);
  await find("testMachine", "b", "testMachine");
  await page.leaveBy(`document.getElementById("search").requestSubmit()`);
  await page.untilText("h1", /testMachine/);
}

async function sendCommands(page: BrowserPage, site: string): Promise<void> {
  const send = async (command: string): Promise<void> => {
    await page.evaluate(typing("#command", command));
    await page.click("#send");
  };
  await startScene(page, site, "election");
  // Choose a scene and send a command in one task, so that the scene cannot have begun.
  const choosing = `history.replaceState(null, "", "#election"); dispatchEvent(new Event("hashchange"));`;
  await page.evaluate(`${choosing} ${typing("#command", "put color <i>")} client.requestSubmit()`);
  await page.untilText("#notes li", /put color <i>: done/);
  const steps = [
    ["append color ish", "done", "+ish"],
    ["get color", '"<i>ish"', "<i>"],
    ["delete color", "done", "del"],
    ["delete color", "no such key", "del"],
  ] as const;
  for (const [command, outcome, cell] of steps) {
    // The shell's spellings work too.
    await send(outcome === "done" ? command : command.replace("delete", "del").replace("get", "Get"));
    await page.untilText("#notes li", new RegExp(RegExp.escape(`${command}: ${outcome}`)));
    await page.untilText("#logs td .cell", new RegExp(`^${RegExp.escape(cell)}$`));
  }
  await send(`put 'my key' "two words"`);
  await page.untilText("#notes li", /put my key two words: done/);
  await send("put color two words");
  await page.untilText("#hint", /Put quotes around/);
  await send('put color "open');
  await page.untilText("#hint", /never closed/);
  await send("append color");
  await page.untilText("#hint", /append KEY VALUE/);
  await page.untilText("#log-legend li", /not known to be committed/);
}

async function browseEntryPoints(page: BrowserPage, site: string): Promise<void> {
  const follow = (label: string): Promise<void> => page.follow(`a:text-is("${label}")`);
  await load(page, `${site}/api/index.html`);
  assertEquals((await page.texts(".namespaceItemContent > a")).slice(0, 2), ["Clerk", "KvServer"]);
  const names = { http: "HttpApi", testing: "testMachine", raft: "RaftNode" };
  for (const [entry, name] of Object.entries(names)) {
    await load(page, `${site}/docs/tips.html`);
    await follow(`@balsa/balsa/${entry}`);
    await page.untilText("article a", new RegExp(`^${name}$`));
    await follow(name);
    await page.untilText("pre", new RegExp(`^import { ${name} } from "@balsa/balsa/${entry}";$`));
  }
}

async function findClerkMethods(page: BrowserPage, site: string): Promise<void> {
  await load(page, `${site}/api/~/Clerk.html`);
  const methods = await page.texts("#methods .docEntryHeader .font-bold");
  // These come from the class itself, from its base class, and from that class's base class.
  for (const name of ["status", "grantLease", "put", "transaction"]) assert(methods.includes(name), name);
  assertEquals(methods.filter((name) => name === "close" || name === "execute"), ["close"]);
}

Deno.test({
  name: "the built site works in Chromium, without an error on the console",
  ignore: await skipsChromium(),
  async fn(test) {
    await using cleanup = new AsyncDisposableStack();
    const work = await Deno.makeTempDir({ prefix: "balsa-site-" });
    cleanup.defer(() => Deno.remove(work, { recursive: true }));
    const directory = await buildInCopy(work);
    const site = await serveSite(directory, cleanup);
    const page = cleanup.use(await BrowserPage.start());
    const step = (name: string, body: () => Promise<unknown>): Promise<boolean> =>
      test.step(name, async () => {
        page.errors.length = 0;
        await body();
        assertEquals(page.errors, []);
      });

    await step("the front page links to the playground", async () => {
      await page.open(`${site}/index.html`);
      await page.untilText("nav a", /^Playground$/);
    });
    await step("the front page has its picture on the first screen", () => seeFrontPage(page, site));
    await step("the playground keeps running when its width changes", () => resizePlayground(page, site));
    await step("a new guide is listed, and its code is highlighted and can be copied", () => readNewGuide(page, site));
    await step("no page is wider than a phone", () => fitPhone(page, site, directory));
    await step("the API reference shows the Clerk's inherited methods", () => findClerkMethods(page, site));
    await step("the API reference has every entry point", () => browseEntryPoints(page, site));
    await step("code fits its column on a laptop", () => fitLaptop(page, site));
    await step("search finds guides and API names, and shows them as text", () => search(page, site));
    await step("search works without a server", () => search(page, pathToFileURL(directory).href));
    await step("the playground runs commands, even before its scene has begun", () => sendCommands(page, site));
    for (const { id, title } of scenes) {
      await step(`the scene "${title}" starts and has a leader`, async () => {
        await startScene(page, site, id);
        assertEquals(await page.texts("#title"), [title]);
        await untilLeader(page);
        assertEquals((await page.texts("#notes li")).filter((text) => /scene failed|failed to start/.test(text)), []);
      });
    }
    await step('"Kill the leader" causes a new election, and writes continue', () => killTheLeader(page, site));
    await step(
      "the trace replay page shows a run, and its timeline can be moved",
      () => replayTrace(page, site, directory),
    );
    await test.step("the test harness detects errors on the console", async () => {
      for (const script of ['console.error("x")', "setTimeout(() => missing())", 'fetch("/missing")']) {
        page.errors.length = 0;
        await page.evaluate(script);
        await assertRejects(() => page.untilText("#missing", /./), Error, "The console has errors");
      }
    });
  },
});
