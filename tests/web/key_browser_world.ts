/**
 * Tests of the key browser that each have a store of their own, and share one Chromium.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { HttpApi } from "../../kv/http/mod.ts";
import { type Clerk, KvServer, TokensClient } from "../../mod.ts";
import { BrowserPage } from "../runtimes/browser_page.ts";
import { skipsChromium } from "../runtimes/chromium.ts";
import { click, openBrowser, select, type } from "./page_steps.ts";

export interface World {
  readonly page: BrowserPage;
  readonly api: string;
  readonly address: string;
  readonly clerk: Clerk;
  /** Disposed of after the page has left. */
  readonly cleanup: AsyncDisposableStack;
  /** Stands between the page and the API. */
  proxy: (request: Request, forward: (request: Request) => Promise<Response>) => Promise<Response>;
}

const ignore = await skipsChromium();

/** Returns a directory that is removed with the world. */
export async function directoryIn({ cleanup }: Pick<World, "cleanup">): Promise<string> {
  const directory = await Deno.makeTempDir({ prefix: "balsa-keys-" });
  cleanup.defer(() => Deno.remove(directory, { recursive: true }));
  return directory;
}

/** Returns the function that registers a file's tests. The API of each is mounted in a web server. */
export function keyBrowserTests(): (name: string, body: (world: World) => Promise<void>) => void {
  let browser: BrowserPage | undefined;
  Deno.test.afterAll(() => browser?.[Symbol.asyncDispose]());
  return (name, body) =>
    Deno.test(`key browser: ${name}`, { ignore }, async () => {
      browser ??= await BrowserPage.start();
      await using cleanup = new AsyncDisposableStack();
      const dataDir = await directoryIn({ cleanup });
      const server = cleanup.use(await KvServer.start({ dataDir, listen: "127.0.0.1:0" }));
      const { fetch } = cleanup.use(new HttpApi([server.address], { requireTokens: false }));
      const options = { hostname: "127.0.0.1", port: 0, onListen: () => {} };
      const web = cleanup.use(Deno.serve(options, (request): Promise<Response> => world.proxy(request, fetch)));
      await using page = await browser.another();
      // Chromium logs every response with an error status, including those that the page handles.
      page.expectedErrors = /Failed to load resource/;
      const world: World = {
        clerk: cleanup.use(server.clerk()),
        page,
        api: `http://127.0.0.1:${web.addr.port}`,
        address: server.address,
        cleanup,
        proxy: (request, forward) => forward(request),
      };
      await body(world);
      assertEquals(page.errors, []);
    });
}

/** Opens a key in the editor, and waits for its value. */
export async function openKey(world: Pick<World, "page" | "api">, key: string): Promise<void> {
  await openBrowser(world, key.slice(0, key.lastIndexOf("/") + 1));
  await select(world.page, key);
  await world.page.untilText("#details", /^Version/);
}

/** Clicks a button that writes, and returns the outcome that the editor shows. */
export async function outcomeOf(page: BrowserPage, button: string): Promise<string> {
  await click(page, button);
  return (await page.untilText("#result", /^(?:Saved|Deleted|Not|Cannot).*/))[0];
}

export async function save(page: BrowserPage, value: string): Promise<string> {
  await type(page, "value", value);
  return await outcomeOf(page, "#save");
}

export async function useToken(page: BrowserPage, token: string): Promise<void> {
  if (await page.evaluate("login.hidden")) await click(page, "#access");
  await type(page, "token", token);
  await click(page, "#use");
}

/** Makes the cluster demand tokens, and returns one for the prefix. */
export async function tokenFor({ address }: World, prefix: string): Promise<string> {
  await using first = new TokensClient([address]);
  const token = await first.add({ name: "root", admin: true, read: true, write: true, prefix: null });
  await using tokens = new TokensClient([address], { token });
  return await tokens.add({ name: "app", admin: false, read: true, write: true, prefix });
}
