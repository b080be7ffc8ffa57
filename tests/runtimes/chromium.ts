/**
 * A headless Chromium that runs one script: what the script sends back ends it.
 *
 * @module
 */
import { until } from "../support/until.ts";

/** From Debian's package or another one on the PATH, or where this setting says. */
export const chromium: string = Deno.env.get("CHROMIUM") ?? "chromium";

/** Whether tests that need Chromium are skipped: when it is missing, unless REQUIRE_CHROMIUM is set, as it is in CI. */
export async function skipsChromium(): Promise<boolean> {
  if (Deno.env.has("REQUIRE_CHROMIUM")) return false;
  const version = new Deno.Command(chromium, { args: ["--version"], stdout: "null", stderr: "null" });
  return await Promise.try(() => version.output()).then(({ success }) => !success, () => true);
}

/** Nothing is asked of the network but the page. */
export const flags: readonly string[] = [
  ...["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"],
  ...["--disable-component-update", "--disable-sync"],
  // Chromium does not start as root otherwise.
  ...(Deno.uid() === 0 ? ["--no-sandbox"] : []),
];

/** Runs a module in a page, which can import `library` from "./library.js", and returns what it gives to `send`. */
export async function runInChromium(library: string, module: string): Promise<string> {
  const { promise, resolve } = Promise.withResolvers<string>();
  const page = `<!doctype html><script type="module">
    const send = (text) => fetch("/sent", { method: "POST", body: text });
    try { ${module} } catch (error) { send(String(error?.stack ?? error)); }
  </script>`;
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: () => {} }, async (request) => {
    const { pathname } = new URL(request.url);
    if (pathname === "/sent") resolve(await request.text());
    if (pathname === "/library.js") {
      return new Response(await Deno.readTextFile(library), { headers: { "content-type": "text/javascript" } });
    }
    return new Response(page, { headers: { "content-type": "text/html" } });
  });
  const profile = await Deno.makeTempDir({ prefix: "balsa-chromium-" });
  const browser = new Deno.Command(chromium, {
    args: [...flags, `--user-data-dir=${profile}`, `http://127.0.0.1:${server.addr.port}/`],
    ...{ stdin: "null", stdout: "null", stderr: "null" },
  }).spawn();
  try {
    const ended = browser.status.then(({ code }) => `Chromium has ended with code ${code}`);
    return await Promise.race([promise, ended]);
  } finally {
    browser.kill("SIGTERM");
    await browser.status;
    await removeProfile(profile);
  }
}

/** The browser's other processes end later than the first, and write until then. */
export async function removeProfile(profile: string): Promise<void> {
  await until("the end of Chromium", () => Deno.remove(profile, { recursive: true }).then(() => true, () => false));
}
