/**
 * Serves the repository over HTTP, for programs that import it from a URL.
 *
 * @module
 */
const root = new URL("../../../", import.meta.url);

/** Serves the repository's files on loopback. */
export function serveSources(): Deno.HttpServer<Deno.NetAddr> {
  return Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: () => {} }, async (request) => {
    const path = new URL(request.url).pathname.slice(1);
    try {
      const text = await Deno.readTextFile(new URL(path, root));
      return new Response(text, { headers: { "content-type": "application/typescript" } });
    } catch {
      return new Response("not found", { status: 404 });
    }
  });
}
