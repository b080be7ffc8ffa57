/**
 * A service registry with a leader. Each instance registers its address under a lease. The elected instance watches the
 * registrations and assigns six partitions to the live instances. Kill any instance, and its partitions move to the
 * others.
 *
 *     deno task example registry
 *     curl http://127.0.0.1:8001
 */
import { ClerkError, KvServer, type Lead } from "@balsa/balsa";

const [id = "n1"] = Deno.args;
const peers: Record<string, string> = { n1: "127.0.0.1:7001", n2: "127.0.0.1:7002", n3: "127.0.0.1:7003" };
const port = 8000 + Number(id.slice(1));

// Each instance embeds a node of the store. With a separate cluster, use `new Clerk(addresses)` instead.
const server = await KvServer.start({ id, listen: peers[id] ?? "", peers, dataDir: `./data/registry/${id}` });
const clerk = server.clerk();
const election = clerk.election("registry", { leaseMs: 3_000 });
const stop = new AbortController();

/** Keeps this instance registered until it stops. Registers again if the lease is lost, as in an outage. */
async function register(): Promise<void> {
  while (!stop.signal.aborted) {
    try {
      await using lease = await clerk.lease({ ttlMs: 3_000, signal: stop.signal });
      await clerk.put(`instances/${id}`, `http://127.0.0.1:${port}`, { lease: lease.id, signal: stop.signal });
      const ended = AbortSignal.any([lease.signal, stop.signal]);
      if (!ended.aborted) await new Promise((resolve) => ended.addEventListener("abort", resolve));
    } catch (error) {
      if (!(error instanceof ClerkError)) throw error;
      if (stop.signal.aborted) return;
      console.error(`${id}: ${error.message}`);
      await new Promise((resolve) => setTimeout(resolve, 500));
    }
  }
}

/** The leader's work: assigns the partitions again whenever an instance appears or disappears. */
async function assign({ signal, token }: Lead): Promise<void> {
  console.log(`${id} leads`);
  for await (const event of clerk.watch({ prefix: "instances/" }, { snapshot: "first", reportsExpiry: true, signal })) {
    if (event.kind === "delete") console.log(`${event.key} has ${event.isExpired ? "timed out" : "left"}`);
    const ids = Object.keys(await instances());
    const owners = Array.from({ length: 6 }, (_, partition) => ids[partition % ids.length] ?? null);
    // The fencing token keeps a deposed leader from overwriting its successor's assignment.
    const isLeader = await clerk.transaction({
      compare: [{ lock: "election/registry", token }],
      then: [{ kind: "put", key: "partitions", value: JSON.stringify(owners) }],
    });
    if (!isLeader) return;
  }
}

/** An error that reached `election.run` would end this instance with its node, and then the next leader. */
async function assignOrLog(lead: Lead): Promise<void> {
  try {
    await assign(lead);
  } catch (error) {
    if (!lead.signal.aborted) console.error(`${id} could not assign the partitions: ${error}`);
  }
}

/** Returns the address of each live instance, by id. */
async function instances(): Promise<Record<string, string>> {
  const entries = await Array.fromAsync(clerk.scan({ prefix: "instances/" }));
  return Object.fromEntries(entries.map(({ key, value }) => [key.slice("instances/".length), String(value)]));
}

const web = Deno.serve({ hostname: "127.0.0.1", port }, async () =>
  Response.json({
    leader: (await election.leader())?.value ?? null,
    instances: await instances(),
    partitions: await clerk.getJson("partitions"),
  }));
const registration = register();

// It unregisters and resigns before the node closes, so that the others need not wait for the leases to expire.
Deno.addSignalListener("SIGTERM", async () => {
  stop.abort();
  await server.close({ graceMs: 5000, waitFor: Promise.all([web.shutdown(), registration]) });
  Deno.exit();
});

await election.run(assignOrLog, { value: id });
