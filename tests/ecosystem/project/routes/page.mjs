// A Nitro route with one cache entry, whose size the request chooses.
import { getQuery } from "h3";
import { defineCachedEventHandler } from "nitropack/runtime";

export default defineCachedEventHandler((event) => "x".repeat(getQuery(event).length), {
  maxAge: 1,
  getKey: () => "page",
});
