/**
 * Records a simulated cluster on a tape (see `tape.ts`). The tape has a series of frames for each node; a frame is the
 * node's state at one moment. The recorder observes the cluster by temporarily wrapping `Raft.step`, `Raft.propose` and
 * methods of `SimulatedProcess`, so the production code needs no hooks.
 *
 * @module
 */
import { type NodeFrame, type Note, type Tape, termAt } from "../common/tape.ts";
import type { ProposalOutcome, RaftEvent } from "../../raft/core/message.ts";
import { Raft } from "../../raft/core/raft.ts";
import type { RaftState } from "../../raft/core/state.ts";
import { nameOf } from "../../raft/core/types.ts";
import { type KillOptions, SimulatedProcess, type Simulation } from "../../raft/testing/mod.ts";

/** The frame of a node whose Raft core has not handled any event yet. */
const blank: Omit<NodeFrame, "atMs"> = {
  power: "off",
  role: "follower",
  term: 0,
  votedFor: null,
  votes: {},
  runs: [],
  last: 0,
  commit: 0,
  snapshot: 0,
  timeout: null,
};

/**
 * Tolerance for election deadlines, in milliseconds. The recorder derives a deadline from tick counts, so the result
 * varies slightly even if the timer was not reset. If a deadline moves by less than this tolerance, no new frame is
 * recorded.
 */
const timeoutSlackMs = 30;

/**
 * Starts recording the simulated nodes that `tape.nodes` lists. Dispose of the returned object to stop. Only one
 * recording can be active at a time.
 */
export function record(simulation: Simulation, tape: Tape): Disposable {
  const recorder = new Recorder(simulation, tape);
  const { step, propose } = Raft.prototype;
  const { start, kill, pause, resume } = SimulatedProcess.prototype;
  Raft.prototype.step = function (event: RaftEvent): void {
    const { role } = this.state;
    step.call(this, event);
    recorder.stepped(this, event, role);
  };
  Raft.prototype.propose = function (...proposal: Parameters<Raft["propose"]>): ProposalOutcome {
    const outcome = propose.apply(this, proposal);
    recorder.stepped(this, null, this.state.role);
    return outcome;
  };
  SimulatedProcess.prototype.start = function () {
    const platform = start.call(this);
    recorder.powered(this.name, "on", "starts");
    return platform;
  };
  SimulatedProcess.prototype.kill = function (options: KillOptions = { kind: "process" }): void {
    const { isAlive } = this;
    kill.call(this, options);
    if (isAlive) recorder.powered(this.name, "off", options.kind === "power" ? "loses power" : "is killed");
  };
  SimulatedProcess.prototype.pause = function (): void {
    pause.call(this);
    recorder.powered(this.name, "paused", "is paused");
  };
  SimulatedProcess.prototype.resume = function (): void {
    resume.call(this);
    recorder.powered(this.name, "on", "resumes");
  };
  return {
    [Symbol.dispose](): void {
      Object.assign(Raft.prototype, { step, propose });
      Object.assign(SimulatedProcess.prototype, { start, kill, pause, resume });
    },
  };
}

class Recorder {
  readonly #simulation: Simulation;
  readonly #tape: Tape;
  /**
   * The Raft core of each node's current process. When a process is killed, its core moves to `#dead`. The process's
   * code keeps running until its next `await`, so the core may handle more events, which the recorder ignores.
   */
  readonly #cores = new Map<string, Raft>();
  readonly #dead = new WeakSet<Raft>();

  constructor(simulation: Simulation, tape: Tape) {
    this.#simulation = simulation;
    this.#tape = tape;
  }

  powered(name: string, power: NodeFrame["power"], what: string): void {
    if (!(name in this.#tape.frames)) return;
    const core = this.#cores.get(name);
    if (power === "off" && core !== undefined) {
      this.#dead.add(core);
      this.#cores.delete(name);
    }
    // A process that has just started has neither role nor votes.
    const { role, votes, timeout } = blank;
    this.#push(name, power === "paused" ? { power } : { power, role, votes, timeout });
    this.#note(power === "on" ? "role" : "fault", `${name} ${what}`);
  }

  /** Records that a core has handled an event, or a proposal if `event` is null. */
  stepped(core: Raft, event: RaftEvent | null, formerRole: NodeFrame["role"]): void {
    const { state } = core;
    const name = nameOf(state.config.id);
    if (this.#dead.has(core) || !(name in this.#tape.frames)) return;
    this.#cores.set(name, core);
    const former = this.#latest(name);
    const frame = this.#frameOf(state, former);
    if (!isSame(frame, former)) this.#push(name, frame);
    this.#noteRole(name, state, formerRole, former, event);
    this.#noteLog(name, state, former, event);
  }

  #latest(name: string): NodeFrame {
    return this.#tape.frames[name]?.at(-1) ?? { atMs: 0, ...blank };
  }

  #push(name: string, change: Partial<NodeFrame>): void {
    this.#tape.frames[name]?.push({ ...this.#latest(name), ...change, atMs: this.#simulation.nowMs });
  }

  #note(kind: Note["kind"], text: string): void {
    this.#tape.notes.push({ atMs: this.#simulation.nowMs, kind, text });
  }

  #frameOf(state: RaftState, former: NodeFrame): NodeFrame {
    const { log, role, currentTerm: term, votedFor, config } = state;
    const nowMs = this.#simulation.nowMs;
    const fromMs = nowMs - state.electionTimer.elapsedTicks * config.tickMs;
    const votes = role === "preCandidate" ? state.preVotes : state.election?.votes ?? [];
    return {
      atMs: nowMs,
      power: "on",
      role,
      term,
      votedFor: votedFor === null ? null : nameOf(votedFor),
      votes: Object.fromEntries([...votes].map(([id, isGranted]) => [nameOf(id), isGranted])),
      runs: runsOf(state, former),
      last: log.last.index,
      commit: log.commitIndex,
      snapshot: log.snapshot.last.index,
      timeout: role === "leader" ? null : [fromMs, fromMs + state.electionTimer.deadlineTicks * config.tickMs],
    };
  }

  #noteRole(
    name: string,
    { role, currentTerm }: RaftState,
    former: NodeFrame["role"],
    { votes, term }: NodeFrame,
    event: RaftEvent | null,
  ): void {
    if (role === former) return;
    if (role === "candidate") this.#note("role", `${name} asks for votes in term ${currentTerm}`);
    if (role === "leader") {
      // The previous frame lacks the vote that completed the majority, so take that voter from the event.
      const decisive = event?.type === "message" ? nameOf(event.message.from) : name;
      const voters = new Set([...Object.keys(votes).filter((voter) => votes[voter] === true), name, decisive]);
      this.#note("role", `${name} leads term ${currentTerm}, elected by ${[...voters].sort().join(", ")}`);
    }
    if (former === "leader") {
      const reason = currentTerm > term ? `it has seen term ${currentTerm}` : "no majority answers it";
      this.#note("role", `${name} steps down: ${reason}`);
    }
  }

  #noteLog(name: string, { log }: RaftState, former: NodeFrame, event: RaftEvent | null): void {
    const { index, term } = log.snapshot.last;
    if (event?.type === "snapshotSaved") this.#note("role", `${name} has taken a snapshot of entries 1 to ${index}`);
    if (event?.type === "snapshotReceived") {
      this.#note("role", `${name} has received a snapshot of entries 1 to ${index}`);
    }
    if (event?.type !== "message" || log.termAt(former.last) === termAt(former, former.last)) return;
    if (former.last <= index && term > 0) return;
    let kept = former.last;
    while (kept > log.firstIndex && log.termAt(kept) !== termAt(former, kept)) kept--;
    const gone = kept + 1 === former.last ? `entry ${former.last}` : `entries ${kept + 1} to ${former.last}`;
    this.#note("role", `${name} discards ${gone}, which the leader does not have`);
  }
}

/**
 * Returns the terms of the log's entries in run-length encoding. Reuses the previous frame's runs if they are still
 * valid.
 */
function runsOf({ log }: RaftState, former: NodeFrame): NodeFrame["runs"] {
  const { last } = log;
  const isContinued = former.last > 0 && log.termAt(former.last) === termAt(former, former.last);
  if (isContinued && last.index === former.last) return former.runs;
  const runs = isContinued ? [...former.runs] : [];
  let term = isContinued ? termAt(former, former.last) : null;
  for (let index = isContinued ? former.last + 1 : log.firstIndex; index <= last.index; index++) {
    const own = log.termAt(index) ?? 0;
    if (own !== term) {
      term = own;
      runs.push([index, term]);
    }
  }
  return runs;
}

function isSame(one: NodeFrame, other: NodeFrame): boolean {
  const oneMs = one.timeout?.[1] ?? 0;
  const otherMs = other.timeout?.[1] ?? 0;
  return one.power === other.power && one.role === other.role && one.term === other.term && one.runs === other.runs &&
    one.commit === other.commit && one.snapshot === other.snapshot && one.votedFor === other.votedFor &&
    Object.keys(one.votes).length === Object.keys(other.votes).length && Math.abs(oneMs - otherMs) < timeoutSlackMs;
}
