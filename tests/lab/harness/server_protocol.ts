/**
 * The protocol between the harness and a server process: one JSON value per line, on the process's stdin and stdout.
 *
 * @module
 */
import type { AppliedValue } from "./agreed_log.ts";
import type { CounterCommand } from "./counter_server.ts";

/** The only argument of a server process. */
export interface ServerSettings {
  readonly kind: "raft" | "counter" | "kv";
  readonly name: string;
  /** The listening address. */
  readonly listen: string;
  /** The addresses at which this server dials the other servers. */
  readonly addresses: Readonly<Record<string, string>>;
  readonly dataDir: string;
  /** The Raft state size in bytes that triggers a snapshot, or -1 for no snapshots. A `raft` server ignores this. */
  readonly maxRaftState: number;
  /** Whether a `raft` server takes snapshots. */
  readonly takesSnapshots: boolean;
}

/** A request to a server process. The process answers with a `reply` event that has the same `call` id. */
export type ServerRequest =
  & { readonly call: number }
  & (
    | { readonly kind: "start"; readonly command: string }
    | { readonly kind: "submit"; readonly command: CounterCommand }
    | { readonly kind: "refresh" }
    | { readonly kind: "shutDown" }
  );

/** Metrics that change too often to be sent as events. The harness fetches them with a `refresh` request. */
export interface ServerMetrics {
  /** Bytes of Raft state. */
  readonly raftStateBytes: number;
  /** Bytes of the newest snapshot. */
  readonly snapshotBytes: number;
  /** The last index of the newest snapshot. */
  readonly snapshotIndex: number;
}

/** An event that a process sends to the harness. */
export type ServerEvent =
  | { readonly kind: "ready" }
  /** The reply to the request with this `call` id. */
  | { readonly kind: "reply"; readonly call: number; readonly value: unknown }
  | { readonly kind: "state"; readonly term: number; readonly isLeader: boolean }
  | { readonly kind: "applied"; readonly index: number; readonly term: number; readonly value: AppliedValue }
  | { readonly kind: "restored"; readonly index: number; readonly term: number; readonly commands: readonly string[] }
  | { readonly kind: "total"; readonly total: number }
  | { readonly kind: "failed"; readonly message: string };

/** Splits a byte stream into lines, buffering an incomplete last line. */
export async function* linesOf(stream: ReadableStream<Uint8Array>): AsyncGenerator<string> {
  let rest = "";
  for await (const text of stream.pipeThrough(new TextDecoderStream())) {
    const lines = (rest + text).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
}
