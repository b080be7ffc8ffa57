/**
 * The page at `/`.
 *
 * @module
 */

/** Returns the response to `GET /`. */
export function browserResponse(): Response {
  const text = "This is Balsa's HTTP API. Keys are under /v1/kv/, and /openapi.json describes all routes.\n";
  return new Response(text, { headers: { "content-type": "text/plain; charset=utf-8" } });
}
