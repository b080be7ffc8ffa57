/**
 * Tracing with Deno's built-in OpenTelemetry. `new Clerk()`, `new ShardClerk()`, `server.clerk()`, `replicate()` and
 * `connect()` take a `tracer`. Each call then records one span under the active span, without keys or values.
 *
 *     deno add npm:@opentelemetry/api
 *     OTEL_DENO=true OTEL_EXPORTER_OTLP_PROTOCOL=console deno run -A traced.mjs
 *
 * For a collector, set `OTEL_EXPORTER_OTLP_ENDPOINT` instead of the protocol. On Node, start the OpenTelemetry SDK
 * first.
 */
import { trace } from "@opentelemetry/api";
import { server } from "./balsa.mjs";

const clerk = server.clerk({ tracer: trace.getTracer("balsa") });
const port = Number(Deno.env.get("PORT") ?? 8000);
Deno.serve({ hostname: "127.0.0.1", port }, async () => Response.json({ visits: await clerk.increment("visits") }));
