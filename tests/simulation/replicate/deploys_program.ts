/**
 * The program of the scenario "deploys". An *edition* is one revision of the program's code. Each edition adds a field
 * to the state, and every second edition raises the program's `version`, which triggers a migration.
 * Version 1 uses `migrate`, and each later version has a step of several batches.
 *
 * A command that detects a problem records it in `state.problems` instead of throwing. So a problem counts only if that
 * execution of the command is committed.
 *
 * @module
 */
import type {
  MigrationStep,
  ProgramOptions,
  ReplicatedContext,
  ReplicatedEffect,
} from "../../../raft/replicate/program/program.ts";
import type { Replicated } from "../../../raft/replicate/replicate.ts";
import type { ReplicatedMap } from "../../../raft/replicate/state/replicated_map.ts";
import { withoutSources, withoutStack } from "./determinism.ts";

/** The newest edition. */
export const lastEdition = 7;

/** The number of batches in a step of a migration. */
export const batchesPerStep = 3;

/** The periods of `tick` and `report`, and the retention of idempotency keys, in milliseconds. */
export const tickMs = 400;
export const reportMs = 700;
export const retentionMs = 2_000;

/** The kinds of bad jobs; see `deploys_jobs.ts`. */
export const misdeeds = ["timer crashes", "effect crashes", "effect blocks", "effect hangs"] as const;
export type Misdeed = typeof misdeeds[number];

/** The argument of `order`. */
export interface Order {
  /** The unique name of the request, which is also its idempotency key if it has one. */
  readonly name: string;
  readonly delayMs: number;
  /** The key of the timer; null for none. */
  readonly key: string | null;
  /** What the command does after it has scheduled its timer and its mail. */
  readonly ending: "return" | "throw" | "cancel" | "fail later";
}

/** One execution of `order`. */
export interface Execution {
  readonly name: string;
  readonly atMs: number;
  /** How many times the order's timer must take effect, and how many times it has. */
  readonly expected: number;
  readonly fired: number;
  /** When the order's charge is due, and whether a later order has replaced it before that time. */
  readonly chargeMs: number;
  readonly isChargeCancelled: boolean;
}

/** The state. It also has the field `since${edition}` for each edition so far. */
export interface State extends Record<`since${number}`, number> {
  /** The format of the data, as a program version. Each migration updates it. */
  form: number;
  /** How many batches of the step to the next form have taken effect. */
  batches: number;
  /** How often a bad timer has taken effect. */
  badTimers: number;
  migrations: (readonly [from: number, to: number])[];
  /**
   * The executions of `order` by *position*: the first execution has position 1, the next has position 2, and so on.
   */
  readonly orders: ReplicatedMap<number, Execution>;
  /** Maps the key of each pending timer to the position of the order that set the timer. */
  pending: Record<string, number>;
  /** Maps the key of each charge to the position of the last order that scheduled one. */
  charges: Record<string, number>;
  ticks: number[];
  doomed?: true;
  isDropped: boolean;
  problems: string[];
}

interface Expiry {
  readonly position: number;
  readonly dueMs: number;
  readonly order: Order;
}

/** The commands. */
export type Commands = {
  order(state: State, order: Order, context: ReplicatedContext): number;
  expire(state: State, expiry: Expiry, context: ReplicatedContext): void;
  tick(state: State, nothing: undefined, context: ReplicatedContext): void;
  drop(state: State): void;
  misbehave(state: State, misdeed: Misdeed, context: ReplicatedContext): void;
  badTimer(state: State, misdeed: Misdeed): void;
};

/** A node of the program. */
export type App = Replicated<State, Commands>;

/** What varies between the processes of one edition. */
export interface Variation {
  /** Returns a string that no other execution gets. */
  readonly unique: () => string;
  /** `mail` receives the position and the name of an order, `charge` its position, and `badEffect` a misdeed. */
  readonly effects: Readonly<Record<"mail" | "charge" | "report" | "badEffect", ReplicatedEffect>>;
  readonly onBadTimer: (misdeed: Misdeed) => void;
  /** Called when a migration runs. */
  readonly onMigrate: () => void;
  /** The batch of each step that throws; null for none. */
  readonly brokenBatch: number | null;
  /** Memory for idempotency keys, in bytes. */
  readonly maxKeyBytes: number | undefined;
  /** Returns an empty map of the release that runs the program. */
  readonly newMap: () => State["orders"];
}

/** Returns the version of an edition. */
export function versionOf(edition: number): number {
  return edition >> 1;
}

/** Returns the version of the programs that may run commands on a state. */
export function formOf({ form, batches }: Pick<State, "form" | "batches">): number {
  return batches > 0 ? form + 1 : form;
}

function update({ orders }: State, position: number, change: (execution: Execution) => Partial<Execution>): void {
  const execution = orders.get(position);
  if (execution !== undefined) orders.set(position, { ...execution, ...change(execution) });
}

function commandsOf(edition: number, { unique, onBadTimer }: Variation): Commands {
  const check = (state: State): void => {
    if (formOf(state) !== versionOf(edition)) state.problems.push(`edition ${edition} ran on form ${formOf(state)}`);
    if (state[`since${edition}`] !== edition) {
      state.problems.push(`edition ${edition} ran without its field`);
    }
    if (state.isDropped && state.doomed) state.problems.push("a deleted field has come back");
  };
  return {
    order(state, order, { after, cancel, clusterTimeMs }) {
      check(state);
      const { name, delayMs, key, ending } = order;
      const position = state.orders.size + 1;
      const isCancelled = ending === "cancel" && key !== null;
      const expected = isCancelled || ending === "fail later" ? 0 : 1;
      state.orders.set(position, {
        name,
        atMs: clusterTimeMs,
        expected,
        fired: 0,
        chargeMs: clusterTimeMs + delayMs,
        isChargeCancelled: false,
      });
      after(delayMs, "expire", { position, dueMs: clusterTimeMs + delayMs, order }, { key: key ?? undefined });
      after(position % 3 === 0 ? delayMs : 0, "mail", [position, name]);
      // The first call of an inherited method makes the leader undo the command, and run it again.
      // deno-lint-ignore no-prototype-builtins
      if (state.pending.hasOwnProperty(name)) state.problems.push("an order's name is a key");
      if (key !== null) {
        after(delayMs, "charge", position, { key: `charge ${key}` });
        update(state, state.charges[key] ?? 0, ({ chargeMs }) => ({ isChargeCancelled: clusterTimeMs < chargeMs }));
        state.charges[key] = position;
        update(state, state.pending[key] ?? 0, () => ({ expected: 0 }));
        state.pending[key] = position;
        if (isCancelled) cancel(key);
      }
      if (ending === "throw") throw withoutStack(unique());
      return position;
    },
    expire(state, { position, dueMs, order: { key, ending } }, { clusterTimeMs }) {
      check(state);
      if (clusterTimeMs < dueMs) state.problems.push(`timer ${position} ran ${dueMs - clusterTimeMs} ms early`);
      update(state, position, ({ fired }) => ({ fired: fired + 1 }));
      if (key !== null) delete state.pending[key];
      if (ending === "fail later") throw withoutStack("the timer fails");
    },
    tick(state, _, { clusterTimeMs }) {
      check(state);
      // Two ticks can be close together if the first one is late. So compare with the tick before the previous one,
      // which must be at least one period ago.
      if (clusterTimeMs - (state.ticks.at(-2) ?? 0) < tickMs) state.problems.push("ticks are too frequent");
      state.ticks = [...state.ticks.slice(-1), clusterTimeMs];
    },
    drop(state) {
      check(state);
      delete state.doomed;
      state.isDropped = true;
    },
    misbehave: (_, misdeed, { after }) => after(100, misdeed === "timer crashes" ? "badTimer" : "badEffect", misdeed),
    badTimer(state, misdeed) {
      state.badTimers++;
      onBadTimer(misdeed);
    },
  };
}

/** Returns the program of an edition. Edition 0 does not use `every`, so it can run below cluster version 7. */
export function programOf(
  edition: number,
  variation: Variation,
): ProgramOptions<State> & { readonly state: () => State; readonly commands: Commands } {
  const { effects, brokenBatch, onMigrate, maxKeyBytes } = variation;
  const version = versionOf(edition);
  const step = (state: State, from: number, to: number, batches: number): "more" | undefined => {
    onMigrate();
    if (state.form !== from) state.problems.push(`form ${state.form} was migrated from version ${from}`);
    if (state.batches === brokenBatch) {
      state.problems.push("a migration that threw has left changes");
      throw withoutStack("the migration fails");
    }
    if (++state.batches < batches) return "more";
    [state.form, state.batches] = [to, 0];
    state.migrations.push([from, to]);
    return undefined;
  };
  const migrate = (state: State, from: number): void => void step(state, from, 1, 1);
  const migrations: Record<number, MigrationStep<State>> = {};
  for (let to = 2; to <= version; to++) migrations[to] = (state) => step(state, to - 1, to, batchesPerStep);
  return {
    state: () => ({
      ...Object.fromEntries(Array.from({ length: edition + 1 }, (_, at) => [`since${at}`, at])),
      form: version,
      batches: 0,
      badTimers: 0,
      migrations: [],
      orders: variation.newMap(),
      pending: {},
      charges: {},
      ticks: [],
      doomed: true,
      isDropped: false,
      problems: [],
    }),
    commands: withoutSources(commandsOf(edition, variation)),
    effects,
    effectTimeoutMs: 500,
    every: edition === 0 ? {} : { tick: tickMs, report: reportMs },
    idempotency: { retentionMs, maxBytes: maxKeyBytes },
    ...version > 0 && { version, migrate, migrations },
  };
}
