/**
 * `deno task serve [PORT]`: serves the clone's modules on loopback, for programs that import `mod.ts` from a URL. It
 * also serves `site/`, whose playground needs a file server.
 *
 * @module
 */
import { extname } from "node:path";

const root = new URL("../", import.meta.url);
const defaultPort = 4507;
const playground = "/site/docs/playground/";

/** The content types of the site's files, by extension. The others are plain text. */
const siteTypes: ReadonlyMap<string, string> = new Map([
  [".html", "text/html; charset=utf-8"],
  [".js", "text/javascript"],
  [".css", "text/css"],
  [".png", "image/png"],
  [".svg", "image/svg+xml"],
]);

async function respond(request: Request): Promise<Response> {
  const { pathname } = new URL(request.url);
  if (/^\/site(?:\/|$)/.test(pathname)) return await respondFromSite(pathname.replace(/\/$/, "/index.html"));
  // A clone may also hold data directories and private keys.
  const bytes = pathname.endsWith(".ts") ? await readFile(pathname) : null;
  if (bytes === null) return new Response(`The clone has no module ${pathname}; try /mod.ts\n`, { status: 404 });
  return new Response(bytes, { headers: { "content-type": "application/typescript" } });
}

async function respondFromSite(pathname: string): Promise<Response> {
  const bytes = await readFile(pathname);
  if (bytes === null) {
    // A folder's page has relative links, which need the slash.
    const isFolder = await readFile(`${pathname}/index.html`) !== null;
    if (isFolder) return new Response(null, { status: 302, headers: { location: `${pathname}/` } });
    const advice = await readFile("/site/index.html") === null ? "run deno task build:site" : "start at /site/";
    return new Response(`The clone has no file ${pathname}; ${advice}\n`, { status: 404 });
  }
  const type = siteTypes.get(extname(pathname)) ?? "text/plain; charset=utf-8";
  return new Response(bytes, { headers: { "content-type": type } });
}

/** Returns null if the file cannot be read. The path of a parsed URL has no "..", so it stays within the clone. */
function readFile(pathname: string): Promise<Uint8Array<ArrayBuffer> | null> {
  if (/%2f|%5c/i.test(pathname)) return Promise.resolve(null);
  return Deno.readFile(new URL(`.${pathname}`, root)).catch(() => null);
}

/** Serves the clone's `.ts` files and its site on 127.0.0.1, by default on a free port. */
export function serveSources(port = 0): Deno.HttpServer<Deno.NetAddr> {
  return Deno.serve({ hostname: "127.0.0.1", port, onListen: () => {} }, respond);
}

if (import.meta.main) {
  const [port = `${defaultPort}`, ...rest] = Deno.args;
  if (rest.length > 0 || !/^\d+$/.test(port)) {
    console.error("Usage: deno task serve [PORT]");
    Deno.exit(2);
  }
  try {
    const server = serveSources(Number(port));
    const origin = `http://127.0.0.1:${server.addr.port}`;
    console.log(`Serving ${origin}/mod.ts; press Ctrl-C to stop`);
    if (await readFile(`${playground}index.html`) !== null) console.log(`The playground is at ${origin}${playground}`);
  } catch (error) {
    console.error(`Cannot listen on port ${port}: ${error}. Choose another with deno task serve PORT`);
    Deno.exit(1);
  }
}
