/**
 * Hot reload with `replicate()`. A node would keep its old commands, so a reload restarts it. Call `getCounter()` in
 * each request. In Next.js, call `await connection()` first.
 */
import { replicate } from "@balsa/balsa";

async function restart(former) {
  await former?.then((node) => node.close(), () => {});
  return await replicate({
    dataDir: "./data/web",
    state: () => ({ visits: 0 }),
    commands: { visit: (state) => state.visits += 1 },
  });
}

let isReloaded = process.env.NODE_ENV !== "production";

export function getCounter() {
  if (isReloaded || !globalThis.counter) globalThis.counter = restart(globalThis.counter);
  isReloaded = false;
  return globalThis.counter;
}
