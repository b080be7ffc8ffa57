/**
 * A simulated cluster for the tests of jobs. Its program writes notes, and runs any function as a command.
 *
 * @module
 */
import type { JobInfo } from "../../../../raft/replicate/jobs/listing.ts";
import type { ProgramOptions, ReplicatedContext } from "../../../../raft/replicate/program/program.ts";
import type { Simulation } from "../../../../raft/testing/mod.ts";
import { AppCluster } from "../app_cluster.ts";
import { simulatedTests } from "../../../support/simulate.ts";

export interface Diary {
  notes: string[];
}

export const commands = {
  note: (state: Diary, text = "tick") => state.notes.push(text),
  fail(state: Diary): void {
    state.notes.push("failed");
    throw new Error("no ink");
  },
  /** Runs the function with this index in {@link scripts}. */
  script: (_state: Diary, at: number, context: ReplicatedContext) => scripts[at]?.(context),
};
const scripts: ((context: ReplicatedContext) => void)[] = [];

/** A program, and the number of its nodes. */
type Options = ProgramOptions<Diary> & { readonly size?: number };

export class Diaries extends AppCluster<Diary, typeof commands> {
  readonly events: string[];

  constructor(simulation: Simulation, program: Options) {
    const events: string[] = [];
    super(simulation, {
      state: () => ({ notes: [] }),
      commands,
      maxRaftState: 2000,
      onEvent: ({ event, message }) => void events.push(`${event}: ${message}`),
      ...program,
    });
    this.events = events;
  }

  /** Runs `script` as a command. */
  run(script: (context: ReplicatedContext) => void, id = "n1"): Promise<void> {
    return this.server(id).call.script(scripts.push(script) - 1);
  }

  notes(id = "n1"): Promise<string[]> {
    return this.server(id).read(({ notes }) => notes);
  }

  jobs(): Promise<JobInfo[]> {
    return Array.fromAsync(this.server("n1").jobs.list());
  }

  figure(name: string): unknown {
    return this.server(this.leader() ?? "n1").status().figures[name];
  }

  event(text: string): Promise<void> {
    return this.until(text, () => this.events.some((event) => event.includes(text)));
  }

  async restart(): Promise<void> {
    for (const id of this.ids) this.kill(id, "power");
    await this.startAll();
  }
}

/** Defines a test on a cluster that has not been started. */
export const test = simulatedTests({
  topic: "schedule",
  isSeededByName: true,
  start: (simulation, program: Options) => new Diaries(simulation, program),
});
