/**
 * `deno task serve [PORT]`: serves the clone's modules on loopback, for programs that import `mod.ts` from a URL.
 *
 * @module
 */
const root = new URL("../", import.meta.url);
const defaultPort = 4507;

async function respond(request: Request): Promise<Response> {
  const { pathname } = new URL(request.url);
  // A clone may also hold data directories and private keys.
  const text = pathname.endsWith(".ts") ? await readModule(pathname) : null;
  if (text === null) return new Response(`The clone has no module ${pathname}; try /mod.ts\n`, { status: 404 });
  return new Response(text, { headers: { "content-type": "application/typescript" } });
}

/** Returns null if the file cannot be read. The path of a parsed URL has no "..", so it stays within the clone. */
function readModule(pathname: string): Promise<string | null> {
  if (/%2f|%5c/i.test(pathname)) return Promise.resolve(null);
  return Deno.readTextFile(new URL(`.${pathname}`, root)).catch(() => null);
}

/** Serves the clone's `.ts` files on 127.0.0.1, by default on a free port. */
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
    console.log(`Serving http://127.0.0.1:${server.addr.port}/mod.ts; press Ctrl-C to stop`);
  } catch (error) {
    console.error(`Cannot listen on port ${port}: ${error}. Choose another with deno task serve PORT`);
    Deno.exit(1);
  }
}
