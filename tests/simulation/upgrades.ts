/**
 * Two releases in one cluster. In a share of the runs all nodes begin with the older one, which does not know the newest operations,
 * and are started anew with the newer one in the course of the run; some go back. A client makes use of the newest all the while.
 *
 * @module
 */
import { keepVersionsSince } from "../../kv/limits.ts";
import type { Outcome } from "../../kv/state/store.ts";
import type { KvAnswer } from "../../kv/operations/answers.ts";
import { connectWrite } from "../../kv/operations/connect.ts";
import type { Operation } from "../../kv/operations/mod.ts";
import { setQuota } from "../../kv/operations/settings.ts";
import type { KvQuery } from "../../kv/operations/queries.ts";
import { kvProtocol } from "../../kv/protocol.ts";
import { currentVersion } from "../../raft/core/version.ts";
import { CallError } from "../../raft/service/client/call_error.ts";
import { ServiceClient } from "../../raft/service/client/client.ts";
import type { Simulation } from "../../raft/testing/mod.ts";
import type { Counters } from "./counters.ts";
import { Violation } from "./violation.ts";

/** The versions of the two releases. The older one lacks the last operation that the store has gained. */
export const releases = { older: keepVersionsSince - 1, newer: currentVersion } as const;

/** Operations of which a run pretends that only the newer one knows them: such as clients and leaders make use of all the time. */
const newest = [connectWrite, setQuota];

/** Until it is disposed of, the newest operations are as new as the newer release. */
export function withNewestOperations(): Disposable {
  for (const definition of newest) Object.assign(definition, { since: releases.newer });
  return {
    [Symbol.dispose]() {
      for (const definition of newest) Object.assign(definition, { since: 0 });
    },
  };
}

/** Whether only the newer release knows an operation. */
export function isNewest(operation: Operation | null): boolean {
  return operation?.kind === "keepVersions" || newest.some(({ kind }) => kind === operation?.kind);
}

/** Pause between two calls, in milliseconds. */
const thinkMs = 500;

/** How long a call may take, in milliseconds; when all is well again, too. */
const timeoutMs = 5_000;

/** What is said of an operation that a member does not know. */
const notUnderstood = /all members must understand version|this operation is unknown/;

/** The client. */
export class NewestCalls {
  readonly #simulation: Simulation;
  readonly #counters: Counters;
  readonly #client: ServiceClient<Operation, Outcome, KvQuery, KvAnswer>;
  #isStopped = false;

  /** Calls nothing yet. */
  constructor(simulation: Simulation, addresses: readonly string[], counters: Counters) {
    const { network, clock, random } = simulation.process("newest").start();
    this.#simulation = simulation;
    this.#counters = counters;
    this.#client = new ServiceClient(addresses, kvProtocol, { network, clock, random, timeoutMs });
  }

  /** Calls until {@link audit}. Rejects with a {@link Violation} when an operation is refused for another reason than its news. */
  async run(): Promise<void> {
    while (!this.#isStopped) {
      const refusal = await this.#call();
      if (refusal !== null && !notUnderstood.test(refusal)) {
        throw new Violation("versions", `one of the newest operations was refused: ${refusal}`);
      }
      await this.#simulation.sleep(thinkMs);
    }
  }

  /** All nodes run the newer release now, so they must understand everything. */
  async audit(): Promise<void> {
    this.#isStopped = true;
    const refusal = await this.#call();
    if (refusal !== null) throw new Violation("versions", `all nodes run the newer release, and yet: ${refusal}`);
  }

  /** Returns why a call was refused for good; null if it was not. */
  async #call(): Promise<string | null> {
    try {
      await this.#client.execute({ kind: "connectWrite", checks: [], mutations: [] });
      this.#counters.add("newest operation used");
      return null;
    } catch (error) {
      if (!(error instanceof CallError)) throw error;
      if (error.reason !== "invalid") return null;
      this.#counters.add("newest operation refused");
      return error.message;
    }
  }
}
