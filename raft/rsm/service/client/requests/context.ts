/**
 * The shared dependencies of a client's components.
 *
 * @module
 */
import type { ClientSettings } from "../contracts/options.ts";
import type { PendingCalls } from "./pending_calls.ts";
import type { Route } from "../channels/route.ts";
import type { SessionManager } from "../session/session_manager.ts";
import type { SessionRelease } from "../session/session_release.ts";

/** The context shared by the components of a `ServiceClient`. */
export interface ClientContext<Result> {
  readonly settings: ClientSettings;
  readonly route: Route;
  readonly pending: PendingCalls;
  readonly sessions: SessionManager;
  readonly release: SessionRelease<Result>;
}
