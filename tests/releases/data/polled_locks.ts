/**
 * The locks in the archives for which a client of release 0.1 has polled. What {@link writePolledLocks} writes must
 * never change, because `write.ts` ran it.
 *
 * @module
 */
import { type Bundle, unpackBundle } from "../bundle.ts";
import { execute, leaseMs } from "./lock_queues.ts";
import { address, type Checkout, coverBySnapshot, soleNode, type Stage, stageOptions, stages } from "./stages.ts";

/** A lock that has the name of its stage. The ticket of the polling clients' turn lies between the two numbers. */
export interface PolledLock {
  /** The holder's fencing token. */
  readonly token: number;
  /** The ticket of the waiter behind the turn. */
  readonly ticket: number;
}

/** Writes a store with a {@link PolledLock} for each stage. */
export async function writePolledLocks({ balsa }: Checkout, out: string): Promise<void> {
  const directory = await Deno.makeTempDir();
  const old: Bundle = await import(await unpackBundle("0.1.0-late", directory));
  await Deno.remove(directory, { recursive: true });
  const facts: Partial<Record<Stage, PolledLock>> = {};
  for (const name of stages) {
    const options = { ...soleNode("n1", 1), ...stageOptions(name, balsa.realPlatform), dataDir: `${out}/polled/n1` };
    await using server = await balsa.KvServer.start(options);
    await using poller = new old.Clerk([address(1)]);
    await using clerk = new balsa.Clerk([address(1)]);
    await poller.acquireLock(name, leaseMs);
    await poller.acquireLock(name, leaseMs);
    const ticket = Number(await execute(clerk, { kind: "enqueueLock", name, leaseMs }));
    facts[name] = { token: (await clerk.lockState(name)).token, ticket };
    if (name === "snapshot") await coverBySnapshot(server, () => clerk.put("padding", "x".repeat(500)));
  }
  await Deno.writeTextFile(`${out}/polled/facts.json`, JSON.stringify(facts));
}
