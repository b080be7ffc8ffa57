/** The old values that snapshots and downloads keep of a state that fills the memory, and of one that does not. */
import { assert, assertEquals } from "@std/assert";
import { stub } from "@std/testing/mock";
import { ReplicatedMap } from "../../../mod.ts";
import { CborWriter } from "../../../raft/common/encoding/cbor_writer.ts";
import { ObjectMachine } from "../../../raft/replicate/object_machine.ts";
import { StateMachineDriver } from "../../../raft/rsm/machine/state_machine_driver.ts";
import { simulate } from "../../support/simulate.ts";
import { slow } from "../../support/slow.ts";
import { AppCluster } from "./app_cluster.ts";

const keyCount = 160;
const valueBytes = 100_000;
/** The smallest capacity is 16 MiB, which these keys nearly fill. */
const heaps = { full: 1, ample: 2 ** 30 };

const state = () => ({ map: new ReplicatedMap<number, string>() });
const put = ({ map }: ReturnType<typeof state>, key: number) => void map.set(key, "x".repeat(valueBytes));

/** Returns how many values are overwritten while each node writes a snapshot to a slow disk. */
function overwritesInSnapshots(size: number, heapLimitBytes: number): Promise<number[]> {
  const options = { size, state, commands: { put }, maxRaftState: -1, onEvent() {} };
  const start = (simulation) => new AppCluster(simulation, options);
  return simulate({ start, limitMs: 600_000 }, async (cluster) => {
    await cluster.startAll({ heapLimitBytes });
    const client = cluster.client();
    for (let key = 0; key < keyCount; key++) await client.call.put(key);
    await cluster.stopAll();

    const counts: number[] = [];
    let written = 0;
    const { view } = StateMachineDriver.prototype;
    using _slowDisk = stub(StateMachineDriver.prototype, "view", function (this, options) {
      const { source, ...rest } = view.call(this, options);
      const writtenBefore = written;
      async function* chunks() {
        for await (const chunk of source.chunks()) {
          await cluster.simulation.sleep(chunk.length / 4_000);
          yield chunk;
        }
        counts.push(written - writtenBefore);
      }
      return { ...rest, source: { chunks, release: () => source.release() } };
    });
    await cluster.startAll({ heapLimitBytes, maxRaftState: keyCount * valueBytes / 2 });
    for (let key = keyCount - 1; key >= keyCount / 2; key--, written++) await client.call.put(key);
    await cluster.until("the snapshots", () => counts.length >= size, 60_000);
    return counts.slice(0, size);
  });
}

slow.test("view memory: the writes to a full state wait for a slow snapshot", async () => {
  // The free capacity, the lead of 2 MiB, and a twelfth of the state.
  const maxKept = 8 + 21 + keyCount / 12 + 2;
  const counts = await overwritesInSnapshots(3, heaps.full);
  assert(counts.every((count) => count > 0 && count <= maxKept), `${counts} values were overwritten`);
});

slow.test("view memory: with ample memory, no write waits for a slow snapshot", async () => {
  const [count] = await overwritesInSnapshots(1, heaps.ample);
  assert(count >= keyCount / 2, `${count} values were overwritten`);
});

/** Starts a download of a machine with all keys. `goesOn` returns whether its next chunk is still served. */
function download(heapLimitBytes: number) {
  const machine = new ObjectMachine(state(), {}, undefined, undefined, { platform: { heapLimitBytes } });
  let id = 0;
  const write = (count: number): void => {
    for (let key = 0; key < count; key++) {
      const to = new CborWriter();
      machine.state.copy().run((state) => put(state, key), { to, last: null, maxBytes: () => Infinity });
      assert(machine.repeat(to.finish(), { id: ++id }));
    }
  };
  write(keyCount);
  const transfer = id;
  assertEquals(machine.query({ kind: "since", id: 0 }).kind, "chunk");
  return { machine, write, goesOn: () => machine.query({ kind: "chunk", transfer, at: 1 }).kind === "chunk" };
}

for (const [name, heapLimitBytes] of Object.entries(heaps)) {
  const fits = name === "ample";

  slow.test(`view memory: a download ends only if its old values do not fit, when the heap is ${name}`, () => {
    const { write, goesOn } = download(heapLimitBytes);
    write(keyCount / 8);
    assertEquals(goesOn(), true);
    write(keyCount / 8);
    assertEquals(goesOn(), fits);
  });

  Deno.test(`view memory: a restore ends a download only if both states do not fit, when the heap is ${name}`, () => {
    const { machine, goesOn } = download(heapLimitBytes);
    machine.discard();
    assertEquals(goesOn(), fits);
  });
}
