/**
 * A *world* is the environment in which a test scenario of MIT 6.5840 ("the course") runs. Scenarios are written once,
 * against the {@link LabWorld} interface, which has two implementations. One is a deterministic simulation in virtual
 * time. The other runs on the host, with TCP, files and fault-injecting proxies.
 *
 * @module
 */
import type { Platform } from "../../../raft/server/platform.ts";
import type { Clock } from "../../../raft/common/ports/clock.ts";
import type { MsRange, SeededRandom } from "../../../raft/testing/mod.ts";

/** The traffic since the start of the run. */
export interface Traffic {
  /** The number of requests between peers plus the number of client calls. Lost requests and calls are counted too. */
  readonly rpcs: number;
  /** Bytes in both directions. */
  readonly bytes: number;
}

/** The network settings that a scenario can choose before it starts. */
export interface WorldProfile {
  /**
   * One-way latency between machines. Applies only in virtual time. Defaults to the latency of a fast local network.
   */
  readonly latency?: MsRange;
}

/** The part of the world that a server instance needs. */
export interface ServerHost {
  /** A clock that keeps running across crashes. */
  readonly clock: Clock;

  /** Fails the run immediately, even if the scenario is waiting. */
  fail(error: unknown): void;
  /** Boots a machine. If `name` is not the name of a server, the machine is a client. */
  boot(name: string): Platform;
  /**
   * Crashes a machine without warning. In virtual time this is an immediate kill or power failure. In real time, a
   * server that runs in the test's own process cannot be killed, so `stop` is called to close its resources.
   */
  crash(name: string, stop: () => Promise<void>): Promise<void>;
  /** Returns a server's listening address. */
  listenAddress(server: string): string;
  /** Returns the addresses at which a machine dials the servers, by server name. */
  addressesFor(name: string): Readonly<Record<string, string>>;
  /** Returns a server's data directory. */
  dataDir(server: string): string;
}

/** Machines, the links between them, and time. */
export interface LabWorld extends ServerHost {
  /** Identifies the run. */
  readonly seed: number;
  /** Whether each server runs in its own OS process and is crashed with SIGKILL. */
  readonly usesProcesses: boolean;
  /** The source of the scenario's random choices. */
  readonly random: SeededRandom;

  /** Resolves after `delayMs`. */
  sleep(delayMs: number): Promise<void>;

  /**
   * Registers a cleanup action to call when the run ends, whether it passes or fails. Ignored in virtual time, where
   * nothing needs cleaning up.
   */
  atEnd(action: () => Promise<void>): void;

  /** Declares the servers. Must be called once, before any other method. */
  init(servers: readonly string[], profile: WorldProfile): void;

  /** Cuts a server off from all other machines, in both directions. The connections stay open. */
  disconnect(server: string): void;
  /** Reverts {@link disconnect}. */
  connect(server: string): void;
  /**
   * Partitions the servers into groups that cannot reach each other. Clients can still reach every server. An empty
   * list heals the partition.
   */
  partition(groups: readonly (readonly string[])[]): void;
  /** Lets a client reach these servers only. */
  confine(client: string, servers: readonly string[]): void;
  /**
   * The course's `Reliable`. If `isReliable` is false, requests are delayed by 0 to 26 ms, and 10% of requests and of
   * replies are lost.
   */
  setReliable(isReliable: boolean): void;
  /** The course's `LongReordering(true)`: two thirds of the replies are 200 to 2200 ms late. */
  setLongReordering(isOn: boolean): void;
  /** Returns the traffic so far. */
  traffic(): Traffic;
}

/** Thrown when a check in a scenario fails. */
export class LabFailure extends Error {
  override readonly name = "LabFailure";
}

/** Fails the scenario unless the condition holds. */
export function demand(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) throw new LabFailure(typeof message === "string" ? message : message());
}
