/**
 * Feature flags. Each instance reads them from a local mirror, without a call. After
 * `balsa put flags/newCheckout true`, `isOn` changes in all instances.
 *
 * An instance that starts without a majority serves `defaults` meanwhile, so choose safe ones. If it loses the
 * majority, it serves its last flags, and catches up later. If its access token is removed, it keeps them, and warns:
 * restart it with a new one.
 */
import { clerk } from "./balsa.mjs";

const defaults = { newCheckout: false };
let flags = null;

export function isOn(name) {
  const value = flags?.get(`flags/${name}`);
  return value === undefined ? defaults[name] : value === "true";
}

// Not awaited, and without a timeout: the first read needs a majority, and the other instances may start much later.
clerk.mirror(
  { prefix: "flags/" },
  {
    timeoutMs: Infinity,
    onStale: (isStale) => console.warn(isStale ? "The flags are stale" : "The flags are current"),
  },
).then((mirror) => flags = mirror, (error) => {
  if (error.code !== "closed") throw error;
});
