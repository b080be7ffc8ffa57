/**
 * Readers that bypass the Clerks. A stale read is possible only while a deposed leader is unaware of its successor or a
 * follower lags, and Clerks rarely hit those windows because they follow the leader. These readers therefore query a
 * node's replica directly, as in-process code can, regardless of network faults.
 *
 * Normally they read from all nodes evenly. But a leader that is cut off or paused may have been deposed. They then
 * read from that leader continuously, while a *rival* client writes through the other nodes so that a stale read
 * becomes visible.
 *
 * In some runs, half of these calls go through the node's embedded Clerk, which the node may answer within the call.
 *
 * @module
 */
import { Clerk } from "../../../kv/client/clerk.ts";
import { ClerkError } from "../../../kv/client/errors.ts";
import type { KvServer } from "../../../kv/kv_server.ts";
import type { NodeId } from "../../../raft/core/types.ts";
import { electionTimeoutMs } from "../../../raft/node/contracts/timing.ts";
import { sleep } from "../../../raft/common/ports/clock.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { SwarmCluster } from "./cluster.ts";
import type { SwarmPlan } from "../plans/swarm_plan.ts";
import type { Counters } from "../reports/counters.ts";
import type { Workload } from "./workload.ts";

/** Timeout of a read, in milliseconds. */
const readTimeoutMs = 2_000;

/** Process name of the rival client, which writes while the leader may have been deposed. */
const rivalName = "rival";

/** The readers' dependencies. */
export interface ReadersContext {
  readonly simulation: Simulation;
  readonly plan: SwarmPlan;
  readonly cluster: SwarmCluster;
  /** Provides the keys and records the history. */
  readonly workload: Workload;
  readonly counters: Counters;
}

export class Readers {
  readonly #context: ReadersContext;
  readonly #random: SeededRandom;
  readonly #embeddedClerks = new WeakMap<KvServer, Clerk>();
  #inDoubt = false;

  constructor(context: ReadersContext) {
    this.#context = context;
    this.#random = context.simulation.random.stream("readers");
  }

  /** Reads from random nodes until the workload stops. */
  start(): void {
    const { plan, cluster } = this.#context;
    const { readerThinkMs } = plan.workload;
    if (readerThinkMs === Infinity) return;
    this.#repeat(readerThinkMs, () => !this.#context.workload.isStopped, () => {
      if (cluster.awake.length > 0) this.#read(this.#random.pick(cluster.awake));
    });
  }

  /** Starts several concurrent reads on a node. */
  ask(id: NodeId): void {
    for (let count = 0; count < 4; count++) this.#read(id);
  }

  /**
   * Reads intensively from a node for the next few election timeouts. Call it for a node that may keep acting as leader
   * without a quorum.
   */
  doubt(id: NodeId): void {
    const { simulation, plan, workload } = this.#context;
    if (this.#inDoubt || !plan.workload.probesSuspectLeaders || workload.isStopped) return;
    this.#inDoubt = true;
    const untilMs = simulation.nowMs + 3 * electionTimeoutMs(plan.timing) + 200;
    const isOver = (): boolean => simulation.nowMs >= untilMs || workload.isStopped;
    this.ask(id);
    this.#repeat(8, () => !isOver(), () => this.#read(id));
    this.#rival(id, isOver);
    simulation.scheduler.at(untilMs, () => {
      simulation.process(rivalName).kill();
      this.#inDoubt = false;
    });
  }

  #repeat(thinkMs: number, shouldContinue: () => boolean, act: () => void): void {
    this.#context.simulation.scheduler.after(2 * thinkMs * this.#random.next(), () => {
      if (!shouldContinue()) return;
      act();
      this.#repeat(thinkMs, shouldContinue, act);
    });
  }

  /** Writes through all nodes except `avoided`. Each attempt times out after one election timeout. */
  #rival(avoided: NodeId, isOver: () => boolean): void {
    const { simulation, plan, cluster, workload } = this.#context;
    const addresses = cluster.addresses.filter((_, position) => cluster.ids[position] !== avoided);
    if (addresses.length === 0) return;
    const { network, clock, random } = simulation.process(rivalName).start();
    const attemptTimeoutMs = electionTimeoutMs(plan.timing);
    const clerk = new Clerk(addresses, { network, clock, random, attemptTimeoutMs, timeoutMs: 4 * attemptTimeoutMs });
    const run = async (): Promise<void> => {
      while (!isOver()) {
        await sleep(clock, this.#random.between(0, 30));
        try {
          await workload.write(clerk, "append", workload.drawKey(this.#random), 0);
        } catch (error) {
          if (!(error instanceof ClerkError)) throw error;
        }
      }
    };
    run().catch((error) => workload.failed(rivalName, error));
  }

  #read(id: NodeId): void {
    const { plan, cluster, workload } = this.#context;
    const server = cluster.server(id);
    const process = cluster.process(id);
    if (server === undefined || process.state !== "running") return;
    if (plan.hasEmbeddedClerks && this.#random.chance(0.5)) return this.#callEmbedded(id, server);
    const { lives } = process;
    const key = workload.drawKey(this.#random);
    const call = workload.beginRead(key, `of ${id}`);
    const consistency = this.#random.chance(plan.leaseReads) ? "lease" : "linearizable";
    // Ignore replies from a process that has been killed.
    const isSameLife = (): boolean => process.isAlive && process.lives === lives;
    server.service.read({ kind: "get", key }, { consistency, timeoutMs: readTimeoutMs }).then((answer) => {
      if (isSameLife() && "value" in answer && typeof answer.value === "string") call.ok(answer.value);
    }, () => {
      if (isSameLife()) call.fail();
    });
  }

  #callEmbedded(id: NodeId, server: KvServer): void {
    const { plan, workload, counters } = this.#context;
    const clerk = this.#embeddedClerks.get(server) ?? server.clerk({ timeoutMs: readTimeoutMs });
    this.#embeddedClerks.set(server, clerk);
    const key = workload.drawKey(this.#random);
    const onError = (error: unknown): void => {
      if (!(error instanceof ClerkError)) workload.failed(id, error);
    };
    // A write makes the Clerk follow the leader, where it stays. So most Clerks of followers must only read.
    const mayWrite = !workload.isStopped && server.service.node.leader === server.service.node.id;
    if (mayWrite && this.#random.chance(0.05)) return void workload.write(clerk, "append", key, 0).catch(onError);
    const consistency = this.#random.chance(plan.leaseReads) ? "lease" : "linearizable";
    const { calls } = server.service.status();
    workload.get(clerk, key, { consistency }).catch(onError);
    if (server.service.status().calls === calls) return;
    counters.add(consistency === "lease" ? "direct read by lease" : "direct read on a sole voter");
  }
}
