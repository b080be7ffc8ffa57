/**
 * The `replicate()` program in the archives that uses the features of cluster version 7. The program and what
 * {@link writeSchedulingProgram} writes must never change, because `write.ts` ran them.
 *
 * @module
 */
import type { ReplicatedMap } from "../../../mod.ts";
import type { EffectContext, ProgramOptions, ReplicatedContext } from "../../../raft/mod.ts";
import { until } from "../../support/until.ts";
import { dayMs } from "./expiring_keys.ts";
import { address, type Checkout, coverBySnapshot, soleNode, type Stage, stageOptions, stages } from "./stages.ts";

interface State {
  /** The version that each migration started from. */
  readonly migrations: number[];
  /** What the timers and the recurring work have done. */
  readonly fired: string[];
  /** How often `prepare` has run. */
  runs: number;
  inbox: ReplicatedMap<number, string>;
  readonly moved: Partial<Record<Stage, ReplicatedMap<number, string>>>;
  readonly bytes: Uint8Array;
  padding: string;
  /** Each stage deletes the field of its name. */
  snapshot?: true;
  log?: true;
}

/** The content of `scheduling/facts.json`: the id of each stage's pending effect. */
export type EffectIds = Partial<Record<Stage, string>>;

/** The entries that each stage puts into the inbox. They are large enough for a move to be logged as such. */
export const lettersOf = (stage: Stage): [number, string][] =>
  Array.from({ length: 50 }, (_, number) => [number, `${stage} letter ${number}`]);

function commandsWith(Letters: typeof ReplicatedMap) {
  return {
    prepare(state: State, stage: Stage, context: ReplicatedContext) {
      for (const [number, letter] of lettersOf(stage)) state.inbox.set(number, letter);
      delete state[stage];
      context.after(dayMs, "fire", `timer ${stage}`);
      context.after(dayMs, "fire", `keyed timer ${stage}`, { key: stage });
      context.after(0, "mail", stage);
      return { stage, run: ++state.runs };
    },
    /** Logs a moved map with a change, and a byte patch. */
    move(state: State, stage: Stage): void {
      const { inbox } = state;
      inbox.delete(0);
      state.moved[stage] = inbox;
      state.inbox = new Letters();
      state.bytes[stage === "snapshot" ? 100 : 900] = 255;
    },
    fail(_state: State, stage: Stage): void {
      // Real stacks would put the paths of the checkout into the archive.
      const cause = Object.assign(new RangeError("no seat"), { stack: "the stack of the cause" });
      const details = { code: "taken", status: 409, stack: `the stack of ${stage}` };
      throw Object.assign(new Error(`failed in ${stage}`, { cause }), details);
    },
    cancel: (_state: State, key: string, context: ReplicatedContext): void => context.cancel(key),
    fire: ({ fired }: State, what: string): number => fired.push(what),
    everySnapshot: ({ fired }: State): number => fired.push("recurring snapshot"),
    everyLog: ({ fired }: State): number => fired.push("recurring log"),
    pad: (state: State, padding: string): void => void (state.padding = padding),
  };
}

/**
 * Returns the options for `replicate()`. The stages run versions 2 and 3, each of which adds recurring work. `Letters`
 * is the `ReplicatedMap` class of the release that runs the program.
 */
export function schedulingProgram(
  Letters: typeof ReplicatedMap,
  version: 1 | 2 | 3,
  mail: (stage: Stage, context: EffectContext) => void,
): ProgramOptions<State> & { state: () => State; commands: ReturnType<typeof commandsWith> } {
  return {
    version,
    state: (): State => ({
      migrations: [],
      fired: [],
      runs: 0,
      inbox: new Letters(),
      moved: {},
      bytes: new Uint8Array(1_000).fill(7),
      padding: "",
      snapshot: true,
      log: true,
    }),
    migrate: ({ migrations }: State, from: number): void => void migrations.push(from),
    commands: commandsWith(Letters),
    effects: { mail },
    every: Object.fromEntries(["everySnapshot", "everyLog"].slice(0, version - 1).map((name) => [name, 2 * dayMs])),
    idempotency: { retentionMs: 30 * dayMs },
  };
}

/** Writes the program's data directory and a backup of it. */
export async function writeSchedulingProgram({ balsa, raft }: Checkout, out: string): Promise<void> {
  const ids: EffectIds = {};
  const start = (stage: Stage, version: 1 | 2 | 3) =>
    balsa.replicate({
      ...soleNode("r1", 19),
      ...stageOptions(stage, balsa.realPlatform),
      dataDir: `${out}/scheduling/r1`,
      ...schedulingProgram(balsa.ReplicatedMap, version, (stage, { id }) => {
        ids[stage] = id;
        throw new Error("the effect stays pending");
      }),
    });
  {
    await using first = await start("snapshot", 1);
    await first.call.pad("");
  }
  for (const [at, stage] of stages.entries()) {
    await using app = await start(stage, stage === "snapshot" ? 2 : 3);
    await app.call.prepare(stage, { idempotencyKey: `result ${stage}` });
    await app.call.move(stage);
    await app.call.fail(stage, { idempotencyKey: `error ${stage}` }).catch((error) => {
      if (!(error instanceof balsa.CommandError)) throw error;
    });
    await until("the effect to fail", () => app.status().figures.retrying === at + 1);
    let serial = 0;
    if (stage === "snapshot") await coverBySnapshot(app, () => app.call.pad(String(serial++).padEnd(1_000)));
    else await raft.saveBackup(`${out}/scheduling/program.backup`, [address(19)]);
  }
  await Deno.writeTextFile(`${out}/scheduling/facts.json`, JSON.stringify(ids));
}
