/**
 * Ignores `Idempotency-Key` below cluster version 8. Release 0.2.0 ignored the header, and its clients must keep working
 * during an upgrade.
 *
 * @module
 */
import { type Call, noIdempotencyKey } from "./call.ts";
import { failure, type Reply, withHeader } from "./replies.ts";
import type { Route } from "./routes.ts";
import { needsNewerCluster } from "../client/errors.ts";
import { warnAbout } from "../../raft/common/arguments.ts";

/**
 * Runs a route, and runs it again without its idempotency key if the cluster is too old for that. The refusal is not
 * cached, because another node may honour the same key a moment later.
 */
export function runWithKeyFallback(route: Route, call: Call): Promise<Reply | Response> {
  return route.run(call).catch(async (error) => {
    if (!needsNewerCluster(error)) throw error;
    warnAbout("Idempotency-Key", `the HTTP API ignores Idempotency-Key below cluster version 8. ${error.message}`);
    const hasToken = call.request.header("authorization") !== null;
    const reply = await route.run({ ...call, once: noIdempotencyKey }).catch((error) => failure(error, hasToken));
    return reply instanceof Response ? reply : withHeader(reply, "idempotency-key-ignored");
  });
}
