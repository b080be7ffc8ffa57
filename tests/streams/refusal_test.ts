/** Every stream and long poll outlasts an outage, and ends with an error once its access token is removed. */
import { assertEquals } from "@std/assert";
import { Barrier, type Clerk, type ShardClerk } from "../../kv/mod.ts";
import { ApiClient, eventsOf } from "../kv/http/client.ts";
import { slow } from "../support/slow.ts";
import { setThresholds } from "../support/thresholds.ts";
import { captureWarnings } from "../support/warnings.ts";
import { type Deployment, stores, withApp, withPlainStore } from "./stores.ts";

type Waits = Readonly<Record<string, Promise<unknown>>>;

const rights = { read: true, write: true, admin: true, prefix: null };
/** Longer than a call's default timeout. */
const outageMs = 40_000;
/** A lock's waiter learns of a refusal at its next renewal. */
const noticeMs = 12_000;

/** Adds the token "app", and returns its secret and a function that removes it. */
async function addToken({ tokens }: Deployment): Promise<{ token: string; revoke: () => Promise<unknown> }> {
  const admin = tokens(await tokens().add({ ...rights, name: "ops" }));
  return { token: await admin.add({ ...rights, name: "app" }), revoke: () => admin.remove("app") };
}

/** Starts the waits with a token, and takes them through an outage and then the removal of that token. */
async function assertOnlyRefusalEnds(
  deployment: Deployment,
  start: (token: string) => Promise<Waits>,
  code = "forbidden",
): Promise<void> {
  const { simulation } = deployment;
  const { token, revoke } = await addToken(deployment);
  const outcomes: Record<string, string> = {};
  for (const [name, wait] of Object.entries(await start(token))) {
    outcomes[name] = "waiting";
    wait.then(() => "ended", (error) => error.code ?? error.reason).then((outcome) => outcomes[name] = outcome);
  }
  const all = (outcome: string) => Object.fromEntries(Object.keys(outcomes).map((name) => [name, outcome]));
  await simulation.sleep(2_000);
  deployment.killAll();
  await simulation.sleep(outageMs);
  await deployment.startAll();
  await simulation.sleep(noticeMs);
  assertEquals(outcomes, all("waiting"));
  await revoke();
  await simulation.sleep(noticeMs);
  assertEquals(outcomes, all(code));
}

async function waitsOf(clerk: Clerk | ShardClerk): Promise<Waits> {
  const hour = 3_600_000;
  await clerk.acquireLock("held", hour);
  await clerk.acquireLock("election/held", hour);
  const { signal } = await clerk.mirror({ prefix: "quiet/" });
  return {
    "watch of a key": Array.fromAsync(clerk.watch({ key: "quiet" })),
    "watch of a prefix": Array.fromAsync(clerk.watch({ prefix: "quiet/" }, { snapshot: "first" })),
    "watchJson": Array.fromAsync(clerk.watchJson({ prefix: "quiet/" }, { reportsExpiry: true })),
    "follow": Array.fromAsync(clerk.follow("quiet")),
    "mirror": new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason))),
    "observe": Array.fromAsync(clerk.election("quiet").observe()),
    "lock": clerk.lock("held", { timeoutMs: Infinity }),
    "campaign": clerk.election("held").campaign("me"),
    "run": clerk.election("held").run(() => {}),
  };
}

for (const [name, withStore] of Object.entries(stores)) {
  for (const [how, ownPolls] of [["alone", 100], ["in a set", 0]] as const) {
    slow.test(`${name}: only a refusal ends a wait, with watches that poll ${how}`, async () => {
      using _thresholds = setThresholds({ "kvWatchSet.ownPolls": ownPolls });
      using _warnings = captureWarnings();
      await withStore((store) => assertOnlyRefusalEnds(store, (token) => waitsOf(store.clerk(token))));
    });
  }

  for (const target of ["key=quiet", "prefix=quiet/"]) {
    Deno.test(`${name}: a refusal ends an HTTP watch of ${target}, and its next request gets the error`, () =>
      withStore(async (store) => {
        const { token, revoke } = await addToken(store);
        const client = new ApiClient(store.httpApi());
        const headers = { authorization: `Bearer ${token}` };
        const events = Array.fromAsync(eventsOf(await client.open(`GET /v1/watch?${target}`, headers)));
        await store.simulation.sleep(2_000);
        await revoke();
        const [start, ...others] = await Promise.race([events, store.simulation.sleep(noticeMs).then(() => [])]);
        assertEquals([start?.event, others], ["start", []]);
        const resumed = await client.open(`GET /v1/watch?${target}`, { ...headers, "last-event-id": start!.id });
        assertEquals(resumed.status, 401);
      }));
  }
}

slow.test("Barrier: only a refusal ends the wait for the other participants", () =>
  withPlainStore((store) => {
    const enter = (token: string) => Promise.resolve({ enter: new Barrier(store.clerk(token), "b", 2).enter() });
    // The participant has entered, and may no longer withdraw.
    return assertOnlyRefusalEnds(store, enter, "unknown");
  }));

slow.test("connect(): only a refusal ends a follow() that has onStale", () =>
  withApp((app) =>
    assertOnlyRefusalEnds(app, (token) => {
      const counts = app.cluster.client("client", { token }).follow(({ count }) => count, { onStale() {} });
      return Promise.resolve({ follow: Array.fromAsync(counts) });
    })
  ));
