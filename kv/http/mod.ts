/**
 * The HTTP/JSON API of the key/value store, as a fetch handler. See `docs/http.md` for the routes.
 *
 * @module
 */
export { HttpApi, type HttpApiOptions } from "./api.ts";
