/**
 * The `replicate()` program in the archives that has what cluster version 8 added: failed and retrying jobs, and an
 * unfinished migration. The program and what {@link writeFailedJobs} writes must never change, because `write.ts` ran
 * them.
 *
 * @module
 */
import type { ProgramOptions, ReplicatedContext } from "../../../raft/mod.ts";
import { until } from "../../support/until.ts";
import { type Checkout, coverBySnapshot, soleNode, type Stage, stageOptions, stages } from "./stages.ts";

interface State {
  readonly fired: Stage[];
  batches: number;
  padding: string;
}

type Commands = {
  plan(state: State, stage: Stage, context: ReplicatedContext): void;
  fire(state: State, stage: Stage): void;
  pad(state: State, padding: string): void;
};

/** Returns the options for `replicate()`. Until the program is fixed, its jobs throw, as does the second batch. */
export function failedJobsProgram(
  version: 0 | 1,
  isFixed: boolean,
): ProgramOptions<State> & { state: () => State; commands: Commands } {
  const check = (what: string): void => {
    if (!isFixed) throw Object.assign(new Error(`${what} fails`), { stack: "" });
  };
  const step = (state: State): "more" | undefined => {
    if (state.batches > 0) check("the batch");
    return ++state.batches < 3 ? "more" : undefined;
  };
  return {
    state: () => ({ fired: [], batches: 0, padding: "" }),
    commands: {
      plan(_state, stage, context) {
        context.after(0, "fire", stage, { key: stage });
        context.after(0, "mail", stage);
      },
      fire({ fired }, stage) {
        check("the timer");
        fired.push(stage);
      },
      pad: (state, padding) => void (state.padding = padding),
    },
    effects: { mail: () => check("the effect") },
    ...version === 1 && { version, migrations: { 1: step } },
  };
}

/** Writes the program's data directory. */
export async function writeFailedJobs({ balsa }: Checkout, out: string): Promise<void> {
  const start = (stage: Stage, version: 0 | 1) =>
    balsa.replicate({
      ...soleNode("r1", 31),
      ...stageOptions(stage, balsa.realPlatform),
      dataDir: `${out}/failed_jobs/r1`,
      ...failedJobsProgram(version, false),
    });
  {
    await using first = await start("snapshot", 0);
    await first.call.pad("");
  }
  for (const [at, stage] of stages.entries()) {
    await using app = await start(stage, 1);
    await app.call.plan(stage);
    const figures = () => app.status().figures;
    await until("the jobs to fail", () => figures().failedJobs === at + 1 && figures().retrying === at + 2);
    let serial = 0;
    if (stage === "snapshot") await coverBySnapshot(app, () => app.call.pad(String(serial++).padEnd(1_000)));
  }
}
