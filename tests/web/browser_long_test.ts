/**
 * Tests the built site in Chromium. There, the stand-ins in `tools/browser.ts` replace Node's modules. The live page of
 * a real node is tested in `e2e/monitoring_long_test.ts`.
 *
 * @module
 */
import { assert, assertEquals, assertNotEquals, assertRejects } from "@std/assert";
import { scenes } from "../../web/playground/scenes.ts";
import { run } from "../../tools/run.ts";
import { rootPath } from "../../tools/targets.ts";
import { BrowserPage } from "../runtimes/browser_page.ts";
import { skipsChromium } from "../runtimes/chromium.ts";
import { replaySeed } from "../simulation/trace_replay.ts";
import { until } from "../support/until.ts";

const contentTypes: Readonly<Record<string, string>> = {
  html: "text/html",
  js: "text/javascript",
  css: "text/css",
  svg: "image/svg+xml",
};

/** A guide that the test adds to `docs/`. The site's builder must pick it up without any configuration. */
const newGuide = `# Tips & \`<tricks>\`

\`\`\`ts
const tag = "<b>";
\`\`\`

\`\`\`console
$ balsa get color
blue
\`\`\`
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

function serveFiles(directory: string): Deno.HttpServer<Deno.NetAddr> {
  return Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: () => {} }, async ({ url }) => {
    const { pathname } = new URL(url);
    const body = await Deno.readFile(directory + pathname).catch(() => null);
    const type = contentTypes[pathname.split(".").at(-1) ?? ""] ?? "application/octet-stream";
    return new Response(body, { status: body === null ? 404 : 200, headers: { "content-type": type } });
  });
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
  await page.evaluate(`document.getElementById("kill").click()`);
  await page.untilText("#stage .node.off .name", new RegExp(`^${leader}$`));
  await untilLeader(page, `(?!${leader})n\\d`);
  const [writes] = await page.untilText("#tally", /^\d+/);
  await page.untilText("#tally", new RegExp(`^(?!${writes} )\\d+ writes`));
}

async function replayTrace(page: BrowserPage, site: string, directory: string): Promise<void> {
  await replaySeed(2, { chaosMs: 2_000, focus: "coups" }, `${directory}/replay.html`);
  await page.open(`${site}/replay.html`);
  await untilLeader(page);
  assertNotEquals(await page.texts("#logs td"), []);
  const [end] = await page.untilText("#time", /.+/);
  await page.evaluate(
    `document.getElementById("line").value = 0; document.getElementById("line").dispatchEvent(new Event("input"))`,
  );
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
    await page.evaluate(`document.querySelectorAll(".block button")[${at}].click()`);
    await page.untilText(`.block:nth-of-type(${at + 1}) button`, /^Copied$/);
    await page.evaluate("navigator.clipboard.readText().then((text) => document.title = `pasted ${text}`)");
    await page.untilText("title", new RegExp(`^pasted ${RegExp.escape(code)}$`));
  }
}

async function fitPhone(page: BrowserPage, site: string, directory: string): Promise<void> {
  const guides = [...Deno.readDirSync(`${directory}/docs`)].filter(({ name }) => name.endsWith(".html"));
  const others = ["index.html", "raft/core/leader.ts.html", "api/index.html", "api/~/Clerk.html"];
  const tooWide: string[] = [];
  await page.resize(360, 740);
  for (const path of [...guides.map(({ name }) => `docs/${name}`), ...others]) {
    await load(page, `${site}/${path}`);
    if (Number(await page.evaluate("document.documentElement.scrollWidth")) > 360) tooWide.push(path);
  }
  await page.resize(1200, 800);
  assertEquals(tooWide, []);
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
    const site = `http://127.0.0.1:${cleanup.use(serveFiles(directory)).addr.port}`;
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
    await step("a new guide is listed, and its code is highlighted and can be copied", () => readNewGuide(page, site));
    await step("no page is wider than a phone", () => fitPhone(page, site, directory));
    await step("the API reference shows the Clerk's inherited methods", () => findClerkMethods(page, site));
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
