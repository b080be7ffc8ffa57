/**
 * Checks that after a failover, the watch of an unchanged key could resume on any replica. No replica may answer that
 * the watch's position is compacted, however much was written to other keys.
 *
 * @module
 */
import { KvMachine } from "../../../kv/machine/machine.ts";
import type { CommandContext } from "../../../raft/rsm/service/served_machine.ts";
import { Violation } from "../checks/violation.ts";

/** The maximum age of a watch position that a replica must be able to resume from, in milliseconds of cluster time. */
const failoverMs = 30_000;

/** A watch of the empty key. No client writes that key, and it sorts before all keys that clients write. */
const quietWatch = { kind: "watch", isPrefix: false, key: "", offset: 0, maxBytes: 1 } as const;

/** The number of commands between two checks of a replica. Each check scans the replica's history. */
const checkInterval = 8;

/** Observes all stores of this process, until the checker is disposed of. */
export class StandbyChecker implements Disposable {
  readonly #apply = KvMachine.prototype.apply;
  /**
   * For each replica, the command from which a watch would resume, and the sequence number of the last command. The map
   * is keyed by the replica's store object. Restoring a snapshot replaces that object, so tracking then starts afresh.
   */
  readonly #positions = new WeakMap<object, { readonly from: CommandContext; readonly last: number }>();

  constructor(onViolation: (violation: Violation) => void) {
    const apply = this.#apply;
    const check = (machine: KvMachine, context: CommandContext): void => {
      const problem = this.#check(machine, context);
      if (problem !== null) onViolation(new Violation("watch", problem));
    };
    KvMachine.prototype.apply = function (operation, context) {
      const outcome = apply.call(this, operation, context);
      check(this, context);
      return outcome;
    };
  }

  [Symbol.dispose](): void {
    KvMachine.prototype.apply = this.#apply;
  }

  /** Called when a replica has executed a command. Returns the problem, or null. */
  #check(machine: KvMachine, { sequence, clusterTimeMs }: CommandContext): string | null {
    const { store } = machine.state;
    const known = this.#positions.get(store);
    // Restart from the current command if the position is too old, or if sequence numbers were skipped. A disaster
    // recovery skips numbers on purpose, to end all watches.
    const isValid = known?.last === sequence - 1 && clusterTimeMs < known.from.clusterTimeMs + failoverMs;
    const from = isValid ? known.from : { sequence, clusterTimeMs };
    this.#positions.set(store, { from, last: sequence });
    if (sequence % checkInterval !== 0) return null;
    const index = from.sequence;
    const answer = machine.query({ ...quietWatch, index });
    if (!("kind" in answer) || answer.kind !== "compacted") return null;
    return `at index ${sequence}, a replica cannot resume the watch of an unchanged key from index ${index}`;
  }
}
