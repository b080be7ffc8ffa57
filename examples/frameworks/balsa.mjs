// The node that the recipes in this folder share. docs/frameworks.md says how to run several instances.
import { KvServer } from "@balsa/balsa";

export const server = await KvServer.start({ dataDir: "./data/web" });
export const clerk = server.clerk();
