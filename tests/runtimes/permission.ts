/**
 * Starts and closes a node in the directory `data`, and prints the result.
 *
 * @module
 */
import { KvServer } from "../../mod.ts";

try {
  await using _server = await KvServer.start({ dataDir: "data", onEvent() {} });
  console.log("started");
} catch (error) {
  console.log(String(error));
}
