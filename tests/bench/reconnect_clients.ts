/**
 * One process of clients for `sections/reconnects.ts`. Prints "ready" when each client has a lease and a watch. The end
 * of its input means that the leader is being killed. When the leases would have run out, it prints a {@link ClientsReport}.
 *
 * @module
 */
import { Clerk, realPlatform, type TlsOptions } from "../../mod.ts";
import type { Network } from "../../raft/common/ports/network.ts";
import { fail, runCount } from "./load.ts";
import { waitMs } from "./shards_load.ts";

/** What the clients went through. */
export interface ClientsReport {
  /** How many connections each client has opened since the crash. */
  readonly connections: readonly number[];
  /** The leases that were lost before the crash, because the machine cannot even carry the steady load. */
  readonly lostEarly: number;
  /** All lost leases. */
  readonly lostLeases: number;
  /** When the last watch reported the key "go", in milliseconds since the Unix epoch; null if one never did. */
  readonly servedAtMs: number | null;
}

const ttlMs = 10_000;

const { addresses, tls, count }: { addresses: string[]; tls: TlsOptions; count: number } = JSON.parse(
  Deno.args[0] ?? "",
);
const connections: number[] = [];
const leases: { readonly isHeld: boolean }[] = [];
const servedAtMs: number[] = [];

async function addClient(): Promise<void> {
  const at = connections.push(0) - 1;
  const network: Network = {
    listen: (address, accept) => realPlatform.network.listen(address, accept),
    async connect(address, options) {
      const socket = await realPlatform.network.connect(address, options);
      connections[at] = (connections[at] ?? 0) + 1;
      return socket;
    },
  };
  const clerk = new Clerk(addresses, { tls, network, timeoutMs: 60_000 });
  leases.push(await clerk.lease({ ttlMs }));
  const watch = clerk.watch({ key: "go" });
  await watch.started;
  watch.next().then(() => servedAtMs.push(Date.now()), fail);
}

await runCount(4, count, (done) => void addClient().then(done, fail));
console.log("ready");
await Deno.stdin.readable.pipeTo(new WritableStream());
connections.fill(0);
const countLost = (): number => leases.filter(({ isHeld }) => !isHeld).length;
const lostEarly = countLost();
await waitMs(1.5 * ttlMs);
const report: ClientsReport = {
  connections,
  lostEarly,
  lostLeases: countLost(),
  servedAtMs: servedAtMs[count - 1] ?? null,
};
console.log(JSON.stringify(report));
