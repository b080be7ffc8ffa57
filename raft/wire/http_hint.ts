/**
 * Recognizes mixed-up ports: an HTTP request that was sent to a node's port, for example with curl or a browser, and
 * an HTTP server that answers in place of a node.
 *
 * @module
 */

/**
 * The first four bytes of each HTTP method. A valid connection never begins with them: Balsa's frames begin with a
 * four-byte length. Read as a length, each of these strings is far above the frame size limit.
 */
const methods = new Set(["GET ", "HEAD", "POST", "PUT ", "DELE", "OPTI", "PATC"]);

const hint = "This is the port on which a Balsa node speaks its own protocol, not HTTP: " +
  "use the `balsa` command or a Clerk, the node's `--api` port for keys, or its `--http` port for monitoring.\n";

/** The reason that is logged when a connection is closed because it sent an HTTP request. */
export const httpRefusal = "it sent an HTTP request, but this port does not serve HTTP";

/** Returns the HTTP response if a connection's first bytes begin an HTTP request; otherwise null. */
export function httpHintFor(first: Uint8Array): Uint8Array | null {
  const method = String.fromCharCode(...first.subarray(0, 4));
  if (!methods.has(method)) return null;
  const head = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n" +
    `Content-Length: ${hint.length}\r\nConnection: close\r\n\r\n`;
  return new TextEncoder().encode(method === "HEAD" ? head : head + hint);
}

/** Returns whether the first bytes from a server begin an HTTP response. */
export function isHttpResponse(first: Uint8Array): boolean {
  return String.fromCharCode(...first.subarray(0, 4)) === "HTTP";
}
