/**
 * The HTTP/JSON API of the key/value store, as a fetch handler. See `docs/http.md` for the routes.
 *
 * @module
 */
export { HttpApi } from "./api.ts";
export type { HttpApiOptions } from "./options.ts";
