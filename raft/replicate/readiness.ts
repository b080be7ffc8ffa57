/**
 * Delays a node's calls and reads until the initial state is set. Reads also wait until the node has the latest
 * changes. If the leader is about to migrate the state, reads wait for the migration, too.
 *
 * @module
 */
import type { ServiceCallOptions, ServiceReadOptions } from "../rsm/service/client/contracts/options.ts";
import { StateError } from "./state/copy.ts";
import type { ObjectMachine } from "./object_machine.ts";
import { initialProblem } from "./program/object_protocol.ts";
import { requiredVersion } from "./program/program.ts";
import type { ObjectService } from "./deploy/contracts.ts";

type Client = ReturnType<ObjectService["client"]>;

/** See the module's description. */
export class Readiness<State extends object> {
  readonly #machine: ObjectMachine<State>;
  readonly #service: ObjectService;
  readonly #client: Client;
  readonly #timeoutMs: number;
  /** The last term whose leader was asked to migrate the state. */
  #askedTerm = 0;
  #initial: Uint8Array | null = null;

  constructor(machine: ObjectMachine<State>, service: ObjectService, client: Client, timeoutMs: number) {
    this.#machine = machine;
    this.#service = service;
    this.#client = client;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Sets the initial state. Concurrent callers each send their own command, and the first command wins. This way no
   * caller depends on another caller's timeout.
   */
  async initialize(options?: ServiceCallOptions): Promise<void> {
    const { isInitialized, program } = this.#machine;
    if (isInitialized) return;
    this.#initial ??= program.initial.encode();
    const state = this.#initial;
    const problem = initialProblem(state);
    if (problem !== null) throw new StateError(problem);
    // A program with a `version` does not send its initial state; the leader takes one from its own program. If we sent
    // our state, a leader with an older program would store it without our version. A later migration would then treat
    // that state as if it had the old shape.
    if (program.version === 0) await this.#client.execute({ kind: "initialize", state }, options);
  }

  /** Resolves when the state can be read. If the leader is about to migrate the state, the read waits for that. */
  async upToDate(options?: ServiceReadOptions): Promise<void> {
    const machine = this.#machine;
    const service = this.#service;
    const isStale = options?.consistency === "stale";
    if (!isStale) await this.initialize(options);
    await service.caughtUp({ timeoutMs: this.#timeoutMs, ...options });
    const { currentTerm } = service.node.readableState;
    if (isStale || this.#askedTerm === currentTerm) return;
    if (requiredVersion(machine.system) >= machine.program.version) return;
    await this.#client.execute({ kind: "prepare" }, options);
    await service.caughtUp({ timeoutMs: this.#timeoutMs, ...options });
    this.#askedTerm = currentTerm;
  }
}
