/**
 * A node of the store that `backlog_trial.ts` fills: `store_node.ts MODULE_URL OPTIONS_AS_JSON`.
 *
 * @module
 */
import type * as Balsa from "../../../mod.ts";
import { reportRegularly } from "./report.ts";

const [moduleUrl = "", options = ""] = Deno.args;
const { KvServer }: typeof Balsa = await import(moduleUrl);

reportRegularly(await KvServer.start(JSON.parse(options)));
