/**
 * Passes a node's events to pino. docs/metrics.md lists them.
 *
 *     npm install pino
 *     node logging.mjs
 */
import { KvServer } from "@balsa/balsa";
import pino from "pino";

const log = pino();
const server = await KvServer.start({
  dataDir: "./data/web",
  onEvent: ({ level, message, ...fields }) => log[level](fields, message),
});
await server.clerk().put("color", "blue");
await server.close();
