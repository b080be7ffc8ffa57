/**
 * Checks that every replica could take over a watch at any moment, however much was written to other keys.
 *
 * @module
 */
import type { KvMachine } from "../../../kv/machine/machine.ts";
import type { CommandContext } from "../../../raft/service/served_machine.ts";

/** How old the position of a watch may be after a failover, in milliseconds of cluster time. */
const failoverMs = 30_000;

/** No workload writes this key, and it sorts before all keys that they write. */
const quietWatch = { kind: "watch", isPrefix: false, key: "", offset: 0, maxBytes: 1 } as const;

export class StandbyChecker {
  /** The recent commands of each replica, without a gap. A restored snapshot replaces the store that is the key here. */
  readonly #recent = new WeakMap<object, readonly CommandContext[]>();

  /** Called when a replica has executed a command. Returns the problem, or null. */
  check(machine: KvMachine, { sequence, clusterTimeMs }: CommandContext): string | null {
    const { store } = machine.state;
    const before = this.#recent.get(store) ?? [];
    // A recovery skips sequence numbers in order to end all watches.
    const kept = before.at(-1)?.sequence === sequence - 1 ? before : [];
    const recent = [...kept.filter((one) => one.clusterTimeMs > clusterTimeMs - failoverMs), {
      sequence,
      clusterTimeMs,
    }];
    this.#recent.set(store, recent);
    const index = recent[0]?.sequence ?? sequence;
    const answer = machine.query({ ...quietWatch, index });
    if (!("kind" in answer) || answer.kind !== "compacted") return null;
    return `at index ${sequence}, a replica cannot resume the watch of an unchanged key from index ${index}`;
  }
}
