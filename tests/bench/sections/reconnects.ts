/**
 * Kills the leader under thousands of TLS clients, and counts the connections that they open and the leases that they
 * lose. The clients run in several processes; see `reconnect_clients.ts`.
 *
 * @module
 */
import { fileURLToPath } from "node:url";
import { makeCertificates } from "../../../shell/cli/tls.ts";
import { configFlags } from "../../support/deno_config.ts";
import { ProcessCluster } from "../../support/process_cluster.ts";
import { PeerProcesses } from "../peers/processes.ts";
import type { ClientsReport } from "../reconnect_clients.ts";
import type { Findings } from "../report.ts";
import type { Sizes } from "../sizes.ts";

const processCount = 4;

export async function reconnects({ clerks }: Sizes): Promise<Findings> {
  await using processes = await PeerProcesses.create();
  const { directory } = processes;
  await makeCertificates({ directory, peers: { node: "127.0.0.1:1" }, days: 1 });
  const tls = { cert: `${directory}/node.crt`, key: `${directory}/node.key`, ca: `${directory}/ca.crt` };
  await using nodes = ProcessCluster.start({ tls });
  await nodes.leader();
  const count = Math.ceil(2 * clerks / processCount);
  const program = fileURLToPath(new URL("../reconnect_clients.ts", import.meta.url));
  const args = [
    "run",
    "-qA",
    ...await configFlags(),
    program,
    JSON.stringify({ addresses: nodes.addresses, tls, count }),
  ];
  const groups = Array.from({ length: processCount }, () => {
    const { stdin, stdout } = processes.start(Deno.execPath(), args, {
      stdin: "piped",
      stdout: "piped",
      stderr: "inherit",
    });
    return { stdin, output: stdout.pipeThrough(new TextDecoderStream()).getReader() };
  });
  const nextOutputs = (): Promise<string[]> =>
    Promise.all(groups.map(async ({ output }) => {
      const { value } = await output.read();
      if (value === undefined) throw new Error("Cannot measure reconnects: a process of clients has failed");
      return value;
    }));
  await nextOutputs();
  const leader = await nodes.leader();
  const termOf = async (id: string): Promise<number> => (await nodes.status(id))?.term ?? NaN;
  const term = await termOf(leader);
  await Promise.all(groups.map(({ stdin }) => stdin.close()));
  await nodes.kill(leader);
  const killedMs = Date.now();
  await using clerk = nodes.client();
  await clerk.put("go", "");
  const reports: ClientsReport[] = (await nextOutputs()).map((text) => JSON.parse(text));
  const connections = reports.flatMap(({ connections }) => connections);
  return {
    tables: [{
      title: "A leader's crash under TLS clients",
      note: `each client has a lease of 10 s and a watch; ${processCount} processes`,
      columns: [
        "clients",
        "new connections each",
        "at most",
        "leases lost",
        "of them before the crash",
        "elections",
        "all watches served after ms",
      ],
      rows: [[
        connections.length,
        connections.reduce((sum, one) => sum + one) / connections.length,
        Math.max(...connections),
        reports.reduce((sum, { lostLeases }) => sum + lostLeases, 0),
        reports.reduce((sum, { lostEarly }) => sum + lostEarly, 0),
        await termOf(await nodes.leader()) - term,
        Math.max(...reports.map(({ servedAtMs }) => servedAtMs ?? Infinity)) - killedMs,
      ]],
    }],
    charts: [],
  };
}
