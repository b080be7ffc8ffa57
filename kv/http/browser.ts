/**
 * Serves the key browser, a web page for viewing and editing keys. Its source is `web/keys/`.
 *
 * @module
 */
import { browserPage, browserPolicy } from "./browser_page.ts";
import { safeHeaders } from "./replies.ts";

/** Returns the response to `GET /`. The page holds no data, so it needs no access token. */
export function browserResponse(): Response {
  return new Response(browserPage, {
    headers: {
      "content-type": "text/html; charset=utf-8",
      "content-security-policy": browserPolicy,
      "cross-origin-opener-policy": "same-origin",
      ...safeHeaders,
    },
  });
}
