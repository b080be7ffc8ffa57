/**
 * The options of a `MembersClient`.
 *
 * @module
 */
import { OptionsCheck, platformNames, tlsKind } from "../../common/arguments.ts";
import type { TlsOptions } from "../../common/platform/tls_files.ts";
import type { Clock } from "../../common/ports/clock.ts";
import type { Network } from "../../common/ports/network.ts";
import { MembersError } from "./error.ts";

/** Options of a {@link MembersClient}. */
export interface MembersClientOptions {
  /** The network used for connections. Defaults to the real network. */
  readonly network?: Network;
  /** Certificate files, for a cluster with TLS. */
  readonly tls?: TlsOptions | undefined;
  /** The clock; the system clock by default. */
  readonly clock?: Clock;
  /** An access token that grants operator permissions; see `TokensClient`. */
  readonly token?: string | undefined;
  /** The expected cluster name. By default, any name is accepted. */
  readonly clusterName?: string;
  /** Timeout of a call in milliseconds; 60,000 by default. */
  readonly timeoutMs?: number;
  /**
   * How long `add` and `move` wait for a starting node to open its port, in milliseconds; 3,000 by default.
   *
   * @internal
   */
  readonly startTimeoutMs?: number;
  /**
   * Cancels calls, which then reject with the signal's reason and send nothing further. The outcome of a change that
   * was already requested is unknown.
   */
  readonly signal?: AbortSignal;
  /** Receives progress messages during a change. */
  readonly onProgress?: (text: string) => void;
  /** Called after each failed attempt. The argument says why the call has to wait. */
  readonly onWaiting?: (problem: string) => void;
}

export const membersCheck: OptionsCheck<MembersClientOptions> = new OptionsCheck<MembersClientOptions>(
  (message) => new MembersError(message),
  {
    timeoutMs: "number",
    startTimeoutMs: "number",
    tls: tlsKind,
    token: "string",
    clusterName: "string",
    signal: "signal",
    network: "object",
    clock: "object",
    onProgress: "function",
    onWaiting: "function",
  },
  { ignored: platformNames },
);
