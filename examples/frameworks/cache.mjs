/**
 * Caches with Keyv and unstorage. A `keyvStore` serves one Keyv instance, and refuses a second.
 *
 *     npm install keyv unstorage
 *     node cache.mjs
 */
import { keyvStore, unstorageDriver } from "@balsa/balsa/adapters";
import Keyv from "keyv";
import { createStorage } from "unstorage";
import { clerk, server } from "./balsa.mjs";

const keyv = new Keyv({ store: keyvStore(clerk), namespace: "users" });
await keyv.set("ada", { age: 36 }, 60_000);
console.log(await keyv.get("ada")); // { age: 36 }

const storage = createStorage({ driver: unstorageDriver(clerk) });
await storage.setItem("pages:home", "Hello", { ttl: 60 });
console.log(await storage.getItem("pages:home")); // Hello
await server.close();
