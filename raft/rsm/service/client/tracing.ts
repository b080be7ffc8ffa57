/**
 * Records calls as OpenTelemetry spans, by the semantic conventions for database clients. A span has no keys, values or
 * error messages, because a key may be a secret, such as a session id, and messages quote keys.
 *
 * A client that has a tracer replaces its own methods, so the path of other clients has no code for tracing.
 *
 * @module
 */
import type { ServiceCallOptions } from "./contracts/options.ts";

/**
 * The part of an OpenTelemetry tracer that Balsa uses. Get one with `trace.getTracer("balsa")`.
 *
 * Each span has these attributes:
 *
 * - `db.system.name`: `balsa`.
 * - `db.operation.name`: The method, such as `put`, or the name of your command. It is also the span's name.
 * - `db.namespace`: The client's `clusterName`, if it has one. It is appended to the span's name.
 * - `error.type`: For a failed call, the error's `code`, or else its `reason` or name.
 *
 * A span covers all retries of its call, and contains no keys, values or error messages. `scan` records a span for each
 * page. Watches, snapshots, background renewals and the waiting of a `Lock`, `Election` or `Barrier` object record
 * none; `clerk.lock()` does. Keyv's `getMany` records one for each key.
 *
 * Spans have no `server.address`, because a call may try several servers. They also lack `db.operation.batch.size` and
 * `db.response.status_code`; for the latter, use `error.type`.
 */
export interface Tracer {
  /** Starts a span under the active one. */
  startSpan(name: string, options: { kind: number; attributes: Record<string, string> }): {
    setAttribute(name: string, value: string): unknown;
    setStatus(status: { code: number }): unknown;
    end(): void;
  };
}

/** The options of a client that concern its spans. */
export interface TracingOptions {
  readonly tracer?: Tracer | undefined;
  readonly clusterName?: string | undefined;
}

/** `SpanKind.CLIENT` and `SpanStatusCode.ERROR` of the OpenTelemetry API. */
const clientKind = 2;
const errorStatus = 2;

/** Runs `call` in a span. */
export async function inSpan<Result>(
  { tracer, clusterName }: TracingOptions,
  operation: string,
  call: () => Promise<Result>,
): Promise<Result> {
  const attributes: Record<string, string> = { "db.system.name": "balsa", "db.operation.name": operation };
  if (clusterName) attributes["db.namespace"] = clusterName;
  const span = tracer?.startSpan(clusterName ? `${operation} ${clusterName}` : operation, {
    kind: clientKind,
    attributes,
  });
  try {
    return await call();
  } catch (error) {
    span?.setAttribute("error.type", errorTypeOf(error));
    span?.setStatus({ code: errorStatus });
    throw error;
  } finally {
    span?.end();
  }
}

/** Classifies a thrown value without using its message. `_OTHER` is the fallback of the semantic conventions. */
function errorTypeOf(error: unknown): string {
  const { code, reason, name } = Object(error);
  const kind = name === "CallError" ? reason : name;
  return String(code ?? kind ?? "_OTHER");
}

/** If there is a tracer, gives a span to each call of those methods in `names` that `client` has. Returns `client`. */
export function traceMethods<Client extends object>(
  client: Client,
  names: readonly string[],
  tracing: TracingOptions,
): Client {
  if (!tracing.tracer) return client;
  let isInCall = false;
  for (const name of names) {
    const method = Reflect.get(client, name);
    if (typeof method !== "function") continue;
    const traced = (...values: unknown[]): Promise<unknown> => {
      // The options come last, and have a default value, so `method.length` does not count them.
      const optionalValues = values.slice(method.length);
      const { sinceMs, isBookkeeping }: ServiceCallOptions = Object(optionalValues.at(-1));
      // The parts of a larger call get no span. They start synchronously, or carry that call's start time.
      const isPartOfCall = isInCall || sinceMs !== undefined;
      if (isPartOfCall || isBookkeeping) return method.apply(client, values);
      isInCall = true;
      const result = inSpan(tracing, name, () => method.apply(client, values));
      isInCall = false;
      return result;
    };
    Object.defineProperty(client, name, { value: traced, configurable: true, writable: true });
  }
  return client;
}
