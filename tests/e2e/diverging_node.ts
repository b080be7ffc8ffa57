/**
 * The process of a node whose state machine executes, some time after it was started, what is not in the log.
 *
 * @module
 */
import { KvServer } from "../../kv/mod.ts";
import { KvMachine } from "../../kv/machine/machine.ts";
import { runAsChild } from "../../shell/process/run_server.ts";

/** The operation behind which it happens. */
const spoiledBehind = 100;

const { apply } = KvMachine.prototype;
let executed = 0;
KvMachine.prototype.apply = function (operation, context) {
  if (++executed === spoiledBehind) apply.call(this, { kind: "put", key: "stray", value: "in no log" }, context);
  return apply.call(this, operation, context);
};

await runAsChild((options) => KvServer.start(options));
