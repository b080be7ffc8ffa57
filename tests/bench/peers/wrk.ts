/**
 * Loads an HTTP server with wrk.
 *
 * @module
 */
import { outputOf } from "./processes.ts";

/** Returns the number of requests and their rate. Throws if any has failed. */
export async function wrk(
  url: string,
  { connections, seconds, script }: { connections: number; seconds: number; script?: string },
): Promise<{ requests: number; perSecond: number }> {
  const flags = ["-t1", `-c${connections}`, `-d${Math.ceil(seconds)}s`, "--timeout=10s"];
  if (script !== undefined) flags.push(`-s${script}`);
  const report = await outputOf("wrk", [...flags, url]);
  if (/Non-2xx|Socket errors/.test(report)) throw new Error(`Requests to ${url} have failed:\n${report}`);
  return {
    requests: Number(/(\d+) requests in/.exec(report)?.[1]),
    perSecond: Number(/Requests\/sec: +(\S+)/.exec(report)?.[1]),
  };
}
