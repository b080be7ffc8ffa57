/**
 * A cache for Nitro or Nuxt. Nitro caches each distinct URL, by default without a TTL, so the driver has `ttlMs`. Nitro
 * does not await plugins, so this one connects to a separate cluster, at the addresses in `CACHE_SERVERS`.
 */
import { Clerk } from "@balsa/balsa";
import { unstorageDriver } from "@balsa/balsa/adapters";
import { defineNitroPlugin, useStorage } from "nitropack/runtime";

export default defineNitroPlugin((nitro) => {
  const clerk = new Clerk(process.env.CACHE_SERVERS.split(","), { timeoutMs: 3000 });
  useStorage().unmount("cache", false); // the development server mounts its own
  useStorage().mount("cache", unstorageDriver(clerk, { prefix: "cache/", ttlMs: 600_000 }));
  nitro.hooks.hook("close", () => clerk.close({ graceMs: 5000 }));
});
