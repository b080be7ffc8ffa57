/**
 * Node processes that serve the HTTP API.
 *
 * @module
 */
import { type ApiSettings, nodeCommandLine } from "../../shell/process/node_settings.ts";
import { freeAddress } from "./free_ports.ts";
import { ProcessCluster } from "./process_cluster.ts";
import { until } from "./until.ts";

/** Starts three nodes, and waits until their APIs are ready. `apis` has the `HOST:PORT` of each, by name. */
export async function startApiCluster(
  cleanup: AsyncDisposableStack,
  api: Omit<ApiSettings, "listen"> = {},
  isInsecure = false,
): Promise<{ cluster: ProcessCluster; apis: Readonly<Record<string, string>> }> {
  const apis: Record<string, string> = {};
  const cluster = cleanup.use(ProcessCluster.start({
    clientTimeoutMs: 60_000,
    commandLine: (settings) =>
      nodeCommandLine({ ...settings, isInsecure, api: { ...api, listen: apis[settings.id] ??= freeAddress() } }),
  }));
  for (const address of Object.values(apis)) await untilReady(address);
  return { cluster, apis };
}

/** Waits until the API or proxy at `HOST:PORT` is ready. */
export function untilReady(address: string): Promise<void> {
  const probe = () => fetch(`http://${address}/readyz`).then((response) => response.text(), () => "");
  return until(`${address} to be ready`, async () => await probe() === "ok\n");
}
