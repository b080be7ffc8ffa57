/**
 * The cluster of the operations scenario and its faults. Whatever clients send, no node may stop, fail to start, fail a
 * request with an internal error, or send a reply that cannot be decoded as a single CBOR value (for example, because
 * it has too many items).
 *
 * @module
 */
import { KvServer } from "../../../kv/kv_server.ts";
import { decodeCbor, maxItems } from "../../../raft/common/encoding/cbor.ts";
import type { SeededRandom, Simulation } from "../../../raft/testing/mod.ts";
import type { Counters } from "../reports/counters.ts";
import { Violation } from "../checks/violation.ts";
import { nodeKey } from "../../support/node_key.ts";

export class OperationsCluster {
  readonly names: readonly string[];
  readonly addresses: readonly string[];
  readonly #simulation: Simulation;
  readonly #counters: Counters;
  readonly #random: SeededRandom;
  readonly #maxRaftState: number;
  readonly #servers = new Map<string, KvServer>();

  /** Creates the cluster without starting any node. */
  constructor(simulation: Simulation, counters: Counters) {
    this.#simulation = simulation;
    this.#counters = counters;
    this.#random = simulation.random.stream("cluster");
    this.names = ["n1", "n2", "n3"].slice(0, this.#random.pick([1, 3, 3, 3]));
    this.addresses = this.names.map((_, at) => `127.0.0.1:${7001 + at}`);
    this.#maxRaftState = this.#random.pick([20_000, 100_000, 4_000_000]);
    simulation.network.intercept(({ kind, from, bytes }) => {
      // A frame of at most `maxItems` bytes cannot have too many items.
      if (kind !== "reply" || bytes.length <= maxItems) return null;
      try {
        decodeCbor(bytes.subarray(4));
      } catch (error) {
        simulation.scheduler.fail(new Violation("limits", `${from} sent a reply that is not one CBOR value: ${error}`));
      }
      return null;
    });
  }

  /** The servers that have started and were not killed since. */
  get servers(): KvServer[] {
    return [...this.#servers.values()];
  }

  /** Starts all nodes that are down, and reconnects all machines. */
  heal(): void {
    this.#simulation.network.heal();
    for (const name of this.names) if (!this.#simulation.process(name).isAlive) this.#start(name);
  }

  /** Injects one fault after the other for about `durationMs`, and heals each. */
  async injectFaults(durationMs: number): Promise<void> {
    const [simulation, random] = [this.#simulation, this.#random];
    for (const endMs = simulation.nowMs + durationMs; simulation.nowMs < endMs;) {
      await simulation.sleep(random.between(300, 2_500));
      this.#injectFault();
      await simulation.sleep(random.between(50, 1_500));
      this.heal();
    }
  }

  /** Cuts the power of all nodes. */
  losePower(): void {
    for (const name of this.names) this.#kill(name, "power");
    this.#counters.add("whole cluster without power");
  }

  #injectFault(): void {
    const [{ network }, random] = [this.#simulation, this.#random];
    const leader = this.servers.find((server) => server.status().role === "leader")?.id;
    const name = leader !== undefined && random.chance(0.5) ? leader : random.pick(this.names);
    switch (random.pick(["kill", "kill", "power", "power", "outage", "partition", "cut", "reset"] as const)) {
      case "kill":
        this.#kill(name, "process");
        return this.#counters.add("process killed");
      case "power":
        this.#kill(name, "power");
        return this.#counters.add("power lost");
      case "outage":
        return this.losePower();
      case "partition":
        network.partition([[name], this.names.filter((other) => other !== name)]);
        return this.#counters.add("node cut off from its peers only");
      case "cut":
        network.disconnect(name);
        return this.#counters.add("node cut off");
      case "reset":
        return network.resetConnections(name);
    }
  }

  #kill(name: string, kind: "process" | "power"): void {
    this.#servers.delete(name);
    this.#simulation.process(name).kill({ kind });
  }

  #start(id: string): void {
    const process = this.#simulation.process(id);
    const platform = process.start();
    const life = process.lives;
    const isCurrent = (): boolean => process.isAlive && process.lives === life;
    const fail = (check: string, cause: unknown): void => {
      if (isCurrent()) this.#simulation.scheduler.fail(new Violation(check, `${id}: ${cause}`, { cause }));
    };
    const peers = Object.fromEntries(this.names.map((name, at) => [name, this.addresses[at] ?? ""]));
    KvServer.start({
      nodeKey,
      id,
      peers,
      platform,
      listen: peers[id] ?? "",
      dataDir: "data",
      maxRaftState: this.#maxRaftState,
      onStopped: (reason) => fail("node-failure", reason ?? "it has stopped"),
      onEvent({ event, message }): void {
        if (String(event) === "requestFailed") fail("node-failure", message);
      },
    }).then((server) => isCurrent() && this.#servers.set(id, server), (error) => fail("node-start", error));
  }
}
