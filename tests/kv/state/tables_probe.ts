/**
 * Fills a compact store with the kinds of data in the arguments, and prints for each its memory and its heap, as
 * fractions of its charge. Requires `--v8-flags=--expose-gc`.
 *
 * @module
 */
import { KvMachine } from "../../../kv/machine/machine.ts";
import { Sessions } from "../../../raft/rsm/service/server/sessions.ts";
import { reachableBytes } from "../../lab/memory/reachable_bytes.ts";
import { dataKinds, leaseCount } from "../../support/data_kinds.ts";
import { setThresholds } from "../../support/thresholds.ts";

const quotaBytes = 4 * 2 ** 20;

/** V8 may free a store late, which would hide the memory of the next one. */
const probed: KvMachine[] = [];

function probe(name: string): { readonly name: string; readonly real: number; readonly heap: number } {
  const machine = new KvMachine({ maxBytes: quotaBytes, maxHistoryBytes: 1, maxArchiveBytes: 1 });
  probed.push(machine);
  const sessions = new Sessions(machine);
  sessions.bootstrapped(1);
  const codec = sessions.commandCodec;
  const run = (commands) =>
    sessions.apply(codec.decode(codec.encode({ kind: "plain", commands })), { clusterTimeMs: 1 }).results;
  const leases = run(Array(leaseCount).fill({ kind: "grantLease", ttlMs: 60_000 }));
  const realBefore = reachableBytes();
  const heapBefore = Deno.memoryUsage().heapUsed;
  let serial = 0;
  while (typeof run([dataKinds[name](serial, leases)])[0] === "number") serial++;
  const real = (reachableBytes() - realBefore) / quotaBytes;
  return { name, real, heap: (Deno.memoryUsage().heapUsed - heapBefore) / quotaBytes };
}

using _layout = setThresholds({ "kvEntry.smallStoreKeys": 0 });
// The first runs compile code.
Deno.args.forEach(probe);
console.log(JSON.stringify(Deno.args.map(probe)));
