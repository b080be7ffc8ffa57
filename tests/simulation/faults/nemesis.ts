/**
 * The fault injector: at random times it injects a fault, and undoes it after a while. The run's plan, which is drawn
 * from the seed, gives the rate of each kind of fault.
 *
 * @module
 */
import type { NodeId } from "../../../raft/core/types.ts";
import { electionTimeoutMs } from "../../../raft/node/contracts/timing.ts";
import type { CrashPolicy, FrameFaults } from "../../../raft/testing/mod.ts";
import { wireLimits } from "../../../raft/wire/limits.ts";
import { crashAtIo, crashAtSegment, crashTwice, failDisk, slowDiskForAWhile } from "./disk_damage.ts";
import {
  deposeUnnoticed,
  disruptElections,
  leaveStaleTail,
  muteLeader,
  restartConnectedFollowers,
} from "./leader_faults.ts";
import { crashPolicies, maxRecoveryTimeouts, type NemesisContext } from "./nemesis_context.ts";
import { changeMembers, changeMembersInMinority, toggleSoleVoter, transferLeadership } from "./operator.ts";
import { flapLinks, inflictPartition } from "./partitions.ts";
import type { Recovery } from "./recovery.ts";
import { momentOf } from "./step_crashes.ts";
import { clockRatio } from "../plans/swarm_plan.ts";
import { releases } from "./upgrades.ts";
import { pauseMs } from "../../support/seeded_random.ts";

interface Action {
  readonly ratePerMinute: number;
  readonly run: () => void;
}

export class Nemesis implements Recovery {
  readonly #context: NemesisContext;
  readonly #actions: readonly Action[];
  /** Incremented by every heal. Timers that were set before the increment then do nothing. */
  #era = 0;
  #isActive = false;

  constructor(context: NemesisContext) {
    this.#context = context;
    this.#actions = this.#allActions().filter((action) => action.ratePerMinute > 0);
  }

  /** Starts injecting faults. */
  start(): void {
    this.#isActive = true;
    for (const action of this.#actions) this.#repeat(action);
    if (this.#context.plan.faults.frameFaults.length > 0) this.#changeFrameFaults();
  }

  /** Stops injecting faults. Active faults remain. */
  stop(): void {
    this.#isActive = false;
  }

  /** Undoes all faults: unblocks all links, resets clocks and disks, and runs all processes except those in `down`. */
  heal(down: ReadonlySet<NodeId>): void {
    const { simulation, cluster, monitor, operator, plan } = this.#context;
    this.#isActive = false;
    this.#era++;
    operator.correctMistakes();
    simulation.network.setFaults(null);
    simulation.network.heal();
    for (const from of cluster.ids) {
      for (const to of cluster.ids) simulation.network.setLinkLatency(from, to, null);
    }
    if (plan.faults.frameFaults.some(damages) && isShort(maxRecoveryTimeouts * electionTimeoutMs(plan.timing))) {
      for (const { name } of simulation.processes) simulation.network.resetConnections(name);
    }
    monitor.stepListener = null;
    for (const id of cluster.ids) {
      const process = cluster.process(id);
      process.disk.observer = null;
      process.disk.faults.clear();
      process.disk.profile = plan.disk;
      process.time.setRate(1);
      process.starve(0);
      if (process.state === "paused") process.resume();
      if (plan.faults.upgrades > 0) cluster.install(id, releases.newer);
      if (down.has(id)) cluster.kill(id, { kind: "process" });
      // A server that stopped because of its disk waits for an operator to start it again.
      else if (process.isAlive && monitor.viewOf(id) !== undefined && cluster.server(id) === undefined) {
        cluster.restart(id);
      } else if (plan.faults.upgrades > 0) this.#replaceRelease(id, releases.newer);
      if (!down.has(id)) cluster.start(id);
    }
  }

  /** Runs the callback after a random delay, unless the cluster was healed in the meantime. */
  later(minMs: number, maxMs: number, callback: () => void): void {
    const { simulation, random } = this.#context;
    const era = this.#era;
    // Delays are mostly short: half of them fall in the first quarter of the range.
    simulation.scheduler.after(minMs + (maxMs - minMs) * random.next() ** 2, () => {
      if (era === this.#era) callback();
    });
  }

  #repeat(action: Action): void {
    const { simulation, random } = this.#context;
    const era = this.#era;
    simulation.scheduler.after(pauseMs(random, action.ratePerMinute), () => {
      if (!this.#isActive || era !== this.#era) return;
      action.run();
      this.#repeat(action);
    });
  }

  #allActions(): Action[] {
    const { plan: { faults }, simulation, cluster, counters, random, workload } = this.#context;
    const context = this.#context;
    const onNode = (act: (id: NodeId) => void) => (): void => {
      if (cluster.awake.length > 0) act(random.pick(cluster.awake));
    };
    return [
      { ratePerMinute: faults.partitions, run: () => inflictPartition(context, this) },
      {
        ratePerMinute: faults.resets,
        run: onNode((id) => simulation.network.resetConnections(id)),
      },
      { ratePerMinute: faults.kills, run: onNode((id) => this.#kill(this.#victim(id))) },
      { ratePerMinute: faults.powerCuts, run: onNode((id) => this.cutPower(this.#victim(id))) },
      { ratePerMinute: faults.blackouts, run: () => this.#blackout() },
      { ratePerMinute: faults.crashesAtIo, run: onNode((id) => crashAtIo(context, this, id)) },
      { ratePerMinute: faults.crashesAtIo / 2, run: onNode((id) => crashTwice(context, this, id)) },
      { ratePerMinute: faults.crashesAtSegment, run: onNode((id) => crashAtSegment(context, this, id)) },
      { ratePerMinute: faults.crashesAtStep, run: () => this.#crashAtStep() },
      { ratePerMinute: faults.pauses, run: onNode((id) => this.#pause(this.#victim(id))) },
      { ratePerMinute: faults.pauses / 2, run: onNode((id) => this.#starve(this.#victim(id))) },
      { ratePerMinute: faults.clockRates, run: onNode((id) => this.#skewClock(id)) },
      { ratePerMinute: faults.wallJumps, run: onNode((id) => this.#jump(id)) },
      {
        ratePerMinute: faults.clientKills,
        run: () => {
          const name = random.pick(workload.clients);
          simulation.process(name).kill();
          counters.add("client killed");
          this.later(100, 5_000, () => workload.start(name));
        },
      },
      { ratePerMinute: faults.slowDisks, run: onNode((id) => slowDiskForAWhile(context, this, id)) },
      { ratePerMinute: faults.diskErrors, run: onNode((id) => failDisk(context, this, id)) },
      { ratePerMinute: faults.transfers, run: () => transferLeadership(context) },
      { ratePerMinute: faults.memberships, run: () => changeMembers(context, this) },
      { ratePerMinute: faults.soleVoters ?? 0, run: () => toggleSoleVoter(context) },
      { ratePerMinute: faults.absences, run: onNode((id) => this.#sendAway(id)) },
      { ratePerMinute: faults.coups, run: () => deposeUnnoticed(context, this) },
      { ratePerMinute: faults.failedElections, run: () => disruptElections(context, this) },
      { ratePerMinute: faults.strandedChanges, run: () => changeMembersInMinority(context, this) },
      { ratePerMinute: faults.forgetfulRestarts, run: () => restartConnectedFollowers(context, this) },
      { ratePerMinute: faults.mutedLeaders, run: () => muteLeader(context, this) },
      { ratePerMinute: faults.staleTails, run: () => leaveStaleTail(context, this) },
      { ratePerMinute: faults.flaps, run: () => flapLinks(context, this) },
      { ratePerMinute: faults.upgrades, run: onNode((id) => this.#replaceRelease(id, releases.newer)) },
      { ratePerMinute: faults.downgrades, run: onNode((id) => this.#replaceRelease(id, releases.older)) },
      ...context.operator.actions(this),
    ];
  }

  /** Returns the leader one time in three, and otherwise the node that was picked. */
  #victim(picked: NodeId): NodeId {
    const { cluster, random } = this.#context;
    return random.chance(1 / 3) ? cluster.leader() ?? picked : picked;
  }

  /** Restarts a node with another release. */
  #replaceRelease(id: NodeId, version: number): void {
    const { cluster, counters } = this.#context;
    cluster.install(id, version);
    if (!cluster.process(id).isAlive || cluster.versionOf(id) === version) return;
    counters.add(version === releases.newer ? "node upgraded" : "node downgraded");
    cluster.restart(id);
  }

  #kill(id: NodeId): void {
    this.#context.counters.add("process killed");
    this.#context.cluster.kill(id, { kind: "process" });
    this.later(10, 6_000, () => this.#context.cluster.start(id));
  }

  /** See {@link Recovery.cutPower}. */
  cutPower(id: NodeId, disk?: CrashPolicy): void {
    const { cluster, counters, random } = this.#context;
    counters.add("power lost");
    cluster.kill(id, { kind: "power", disk: disk ?? random.pick(crashPolicies) });
    this.later(10, 6_000, () => cluster.start(id));
  }

  #blackout(): void {
    const { cluster, counters, random } = this.#context;
    counters.add("whole cluster without power");
    for (const id of cluster.ids) cluster.kill(id, { kind: "power", disk: random.pick(crashPolicies) });
    const era = this.#era;
    this.later(10, 4_000, () => {
      counters.add("restart of the whole cluster");
      for (const id of cluster.ids) {
        this.#context.simulation.scheduler.after(random.between(0, 500), () => {
          if (era === this.#era) cluster.start(id);
        });
      }
    });
  }

  #crashAtStep(): void {
    const { monitor, cluster, counters, random } = this.#context;
    const isMoment = momentOf(random);
    monitor.stepListener = (node, event) => {
      if (!isMoment(node, event)) return;
      monitor.stepListener = null;
      counters.add("crash at a step of the core");
      const isPower = random.chance(0.7);
      cluster.kill(node.name, isPower ? { kind: "power", disk: random.pick(crashPolicies) } : { kind: "process" });
      this.later(10, 3_000, () => cluster.start(node.name));
    };
  }

  /** Keeps a node away for so long that it needs a snapshot when it is back. */
  #sendAway(id: NodeId): void {
    const { simulation, cluster, counters, random } = this.#context;
    const { network } = simulation;
    counters.add("node down for a long time");
    if (random.chance(0.5)) {
      cluster.kill(id, { kind: "process" });
      this.later(4_000, 20_000, () => cluster.start(id));
      return;
    }
    const others = cluster.ids.filter((other) => other !== id);
    for (const other of others) network.block(other, id);
    this.later(4_000, 20_000, () => {
      for (const other of others) network.unblock(other, id);
    });
  }

  /**
   * Pauses a node. Half of all pauses affect the leader and last about as long as one election, so that it is deposed
   * during the pause. When it resumes, it still believes that it leads, and handles the requests that arrived
   * meanwhile.
   */
  #pause(picked: NodeId): void {
    const { plan, cluster, counters, readers, random } = this.#context;
    const isShortPause = random.chance(0.5);
    const id = isShortPause ? cluster.leader() ?? picked : picked;
    const process = cluster.process(id);
    if (process.state !== "running") return;
    const { lives } = process;
    if (isShortPause) readers.doubt(id);
    const pause = (): void => {
      if (process.lives !== lives || process.state !== "running") return;
      process.pause();
      counters.add("process paused");
      const resume = (): void => {
        if (process.lives !== lives || process.state !== "paused") return;
        process.resume();
        if (isShortPause) readers.ask(id);
      };
      const timeoutMs = electionTimeoutMs(plan.timing);
      if (isShortPause) this.later(timeoutMs / 2, 3 * timeoutMs, resume);
      else this.later(20, 8_000, resume);
    };
    // `readers.doubt` has started a client that writes through the other nodes. Give that client time to start up.
    if (isShortPause) this.later(0, 100, pause);
    else pause();
  }

  /** Lets timers run while the sockets are late, on one node or on all. */
  #starve(picked: NodeId): void {
    const { plan, cluster, counters, random } = this.#context;
    counters.add("event loop starved");
    for (const id of random.chance(0.3) ? cluster.awake : [picked]) {
      cluster.process(id).starve(random.between(0.3, 4) * electionTimeoutMs(plan.timing));
      this.later(500, 8_000, () => cluster.process(id).starve(0));
    }
  }

  #skewClock(id: NodeId): void {
    const { plan, cluster, counters, random } = this.#context;
    const { time } = cluster.process(id);
    time.setRate(clockRatio(plan) ** random.between(-0.5, 0.5));
    counters.add("clock at a wrong rate");
    this.later(1_000, 20_000, () => time.setRate(1));
  }

  #jump(id: NodeId): void {
    const { cluster, counters, random } = this.#context;
    // The jump is up to three hours, which is enough to make sessions expire. Usually it is much smaller.
    const byMs = 10_800_000 * random.next() ** 3;
    const stepMs = random.chance(0.5) ? byMs : -byMs;
    // The members use the median of their clocks, so a single wrong clock has little effect. Therefore all clocks
    // sometimes jump together, including those of nodes that are down.
    const kind = random.next();
    if (kind < 0.2) return this.#bootWithWrongClock(id, stepMs);
    const ids = kind < 0.6 ? [id] : cluster.ids;
    if (kind > 0.9) { for (const awake of cluster.awake) this.#kill(awake); }
    for (const one of ids) cluster.process(one).time.jumpWall(stepMs);
    counters.add("wall clock jump");
  }

  /** Restarts a node with a wrong wall clock, which its time service corrects a few seconds later. */
  #bootWithWrongClock(id: NodeId, byMs: number): void {
    const { time } = this.#context.cluster.process(id);
    this.#kill(id);
    time.jumpWall(byMs);
    this.#context.counters.add("wall clock jump");
    this.later(6_000, 12_000, () => time.jumpWall(-byMs));
  }

  /**
   * Switches the network to another set of frame faults (such as loss, delay or corruption), or to none, for a while.
   */
  #changeFrameFaults(): void {
    const { simulation, plan, random } = this.#context;
    simulation.network.setFaults(random.chance(0.4) ? null : random.pick(plan.faults.frameFaults));
    this.later(1_000, 20_000, () => {
      if (this.#isActive) this.#changeFrameFaults();
    });
  }
}

/**
 * Whether `recoveryMs`, the time that a healed cluster has to serve writes again, is short compared with
 * `peerFrameTimeoutMs`. After a corrupted frame length, the receiver waits for a frame that never completes, and so
 * hears nothing from that peer for up to `peerFrameTimeoutMs`. That is safe, but the cluster could miss a short time
 * limit. In that case healing must also reset the connections.
 */
function isShort(recoveryMs: number): boolean {
  return recoveryMs < 2 * wireLimits.peerFrameTimeoutMs;
}

function damages({ request, reply }: FrameFaults): boolean {
  return (request?.corrupt ?? 0) > 0 || (reply?.corrupt ?? 0) > 0;
}
