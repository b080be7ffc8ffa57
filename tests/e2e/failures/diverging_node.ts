/**
 * A node process whose state machine at some point applies an operation that is not in the log.
 *
 * @module
 */
import { KvServer } from "../../../kv/mod.ts";
import { KvMachine } from "../../../kv/machine/machine.ts";
import { runAsChild } from "../../../shell/process/run_server.ts";

/** The operation that is not in the log is applied just before the operation with this number, counting from 1. */
const divergeAt = 100;

const { apply } = KvMachine.prototype;
let executed = 0;
KvMachine.prototype.apply = function (operation, context) {
  if (++executed === divergeAt) apply.call(this, { kind: "put", key: "stray", value: "in no log" }, context);
  return apply.call(this, operation, context);
};

await runAsChild((options) => KvServer.start(options));
