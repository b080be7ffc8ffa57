/**
 * A program that never rests. It prints how many turns of its event loop a check for a poll takes, and whether a byte
 * that was sent before has then been read. With a directory and two addresses, it runs a node instead, whose peer is down.
 *
 * @module
 */
import * as timers from "node:timers/promises";
import { KvServer } from "../../../mod.ts";
import { realNetwork } from "../../../raft/common/platform/real_network.ts";

const [yieldsWith, dataDir, ...addresses] = Deno.args;
let turns = 0;

async function work(): Promise<never> {
  // It blocks without using the processor.
  const cell = new Int32Array(new SharedArrayBuffer(4));
  for (;; turns++) {
    Atomics.wait(cell, 0, 0, 10);
    await (yieldsWith === "setTimeout" ? timers.setTimeout() : timers.setImmediate());
  }
}

if (dataDir === undefined) {
  const poller = realNetwork.poller!;
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const near = await Deno.connect(listener.addr);
  const far = await listener.accept();
  near.setNoDelay();
  void work();
  const measure = async (isHastened: boolean) => {
    let isRead = false;
    const before = turns;
    void far.read(new Uint8Array(1)).then(() => isRead = true);
    void near.write(new Uint8Array(1));
    const polled = new Promise<void>((resolve) => poller.afterPoll(resolve));
    if (isHastened) await timers.setTimeout(30).then(poller.hasten);
    await polled;
    const taken = turns - before;
    await timers.setImmediate();
    return { turns: taken, isRead };
  };
  // The first check ends right after a poll, so that the next one sees a whole interval.
  await measure(false);
  console.log(JSON.stringify({ plain: await measure(false), hastened: await measure(true) }));
  Deno.exit();
}

const peers = { n1: addresses[0]!, n2: addresses[1]! };
const start = (id: "n1" | "n2") => KvServer.start({ id, peers, listen: peers[id], dataDir: `${dataDir}/${id}` });
const [n1, n2] = await Promise.all([start("n1"), start("n2")]);
await n1.clerk().put("key", "value");
await n2.close();
await work();
