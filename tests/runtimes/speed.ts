/**
 * Measures puts per second with three nodes and a client in one process. Prints JSON, keyed by the number of calls in
 * flight. The arguments are a directory and three ports.
 *
 * @module
 */
import process from "node:process";
import { Clerk, KvServer } from "../../mod.ts";

const [, , directory, ...ports] = process.argv;
const peers = Object.fromEntries(ports.map((port, index) => [`n${index + 1}`, `127.0.0.1:${port}`]));
for (const [id, listen] of Object.entries(peers)) {
  await KvServer.start({ id, listen, peers, dataDir: `${directory}/${id}` });
}
const clerk = new Clerk(Object.values(peers));

async function putsPerSecond(inFlight: number, durationMs: number): Promise<number> {
  const startedMs = performance.now();
  let puts = 0;
  const putLoop = async (): Promise<void> => {
    while (performance.now() < startedMs + durationMs) await clerk.put(`key ${puts++ % 1_000}`, "x".repeat(100));
  };
  await Promise.all(Array.from({ length: inFlight }, putLoop));
  return Math.round(puts / (performance.now() - startedMs) * 1_000);
}

await putsPerSecond(64, 1_000); // Warm-up.
console.log(JSON.stringify({ 1: await putsPerSecond(1, 2_000), 64: await putsPerSecond(64, 2_000) }));
process.exit();
