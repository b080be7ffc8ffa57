/**
 * `portless.ts LISTEN`: runs a single node of each layer in the working directory, and adds one to its counter. When all
 * have saved a backup, it prints its pid and the counts. It ends with its standard input.
 *
 * @module
 */
import process from "node:process";
import { KvServer, type NodeEvent, RaftServer, replicate, ReplicatedStateMachine } from "../../mod.ts";
import { sourceOf } from "../../raft/rsm/machine/state_machine.ts";

const backups: Promise<void>[] = [];

function optionsOf(name: string) {
  const saved = Promise.withResolvers<void>();
  backups.push(saved.promise);
  return {
    listen: process.argv[2],
    dataDir: name,
    backups: { directory: `${name}-backups`, everyMs: 1_000 },
    onEvent({ event, level, message }: NodeEvent): void {
      if (event === "backupSaved") saved.resolve();
      if (level !== "info") console.error(`${name} ${event}: ${message}`);
    },
  };
}

/** A state of one byte, which counts the commands. */
function counter() {
  let count = 0;
  return {
    apply: () => ++count,
    bytes: () => Uint8Array.of(count),
    snapshot: () => sourceOf([Uint8Array.of(count)]),
    async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
      for await (const chunk of chunks) count = chunk[0] ?? count;
    },
  };
}

const store = await KvServer.start(optionsOf("store"));
const clerk = store.clerk();
const app = await replicate({ ...optionsOf("app"), state: () => ({ n: 0 }), commands: { add: (state) => ++state.n } });
const machine = await ReplicatedStateMachine.start({ ...optionsOf("machine"), machine: counter() });
const applied = counter();
const log = await RaftServer.start({ ...optionsOf("log"), apply: applied.apply, restore: applied.restore });

const { index } = await log.propose(new Uint8Array(1));
await log.snapshot(index, applied.bytes());
const counts = [await clerk.increment("count"), await app.call.add(), await machine.submit("add"), ...applied.bytes()];
await Promise.all(backups);
console.log(`process ${process.pid} counts ${counts.join()}`);

for await (const _bytes of process.stdin) { /* The test sends nothing. */ }
await clerk.close();
await Promise.all([store, app, machine, log].map((node) => node[Symbol.asyncDispose]()));
