/**
 * Replicates your own state: an object, and functions that change it.
 *
 * @example A bank on one node; add more peers to survive failures
 * ```ts
 * import { replicate, ReplicatedMap } from "@balsa/balsa";
 *
 * interface Transfer {
 *   from: string;
 *   to: string;
 *   amount: number;
 * }
 *
 * await using bank = await replicate({
 *   dataDir: await Deno.makeTempDir(),
 *   state: () => ({ accounts: new ReplicatedMap<string, number>([["ann", 10]]) }),
 *   commands: {
 *     transfer({ accounts }, { from, to, amount }: Transfer) {
 *       const left = accounts.update(from, (money) => money - amount, 0);
 *       accounts.update(to, (money) => money + amount, 0);
 *       if (left < 0) throw new Error("not enough money");
 *     },
 *   },
 * });
 * await bank.call.transfer({ from: "ann", to: "bob", amount: 4 });
 * await bank.call.transfer({ from: "ann", to: "bob", amount: 40 })
 *   .catch((error) => console.log(error.message)); // not enough money
 * console.log(await bank.read(({ accounts }) => accounts.get("bob"))); // 4
 * ```
 *
 * @module
 */
import { assignedVariable } from "./state/assigned_variable.ts";
import { callsOf, type ReplicatedCalls } from "./program/calls.ts";
import { ContactMonitor } from "./feed/contact_monitor.ts";
import { StateError, withPrototypes } from "./state/copy.ts";
import { Follow, type FollowOptions } from "./feed/follow.ts";
import type { CheckedEffect } from "./jobs/job_types.ts";
import { type Jobs, jobsOf } from "./jobs/listing.ts";
import type { ObjectService } from "./deploy/contracts.ts";
import { warnOfChangedKinds } from "./deploy/changed_kinds.ts";
import { tryMigration } from "./deploy/migration_trial.ts";
import { constantFields } from "./deploy/new_fields.ts";
import { ObjectMachine } from "./object_machine.ts";
import type { ProgramOptions, ReplicatedCommand, ReplicatedEffect } from "./program/program.ts";
import { maxEntries } from "./state/state.ts";
import { Readiness } from "./readiness.ts";
import { Scheduler } from "./scheduler.ts";
import type { CommandState, CopiedAnswer, ReadFunction, StorableState } from "./state/state_types.ts";
import { noAnswer, Viewers } from "./feed/viewers.ts";
import {
  type BackupInfo,
  type BackupSchedule,
  BackupScheduler,
  backupsKind,
  saveOnDemand,
  validateSchedule,
} from "../rsm/admin/scheduled_backups.ts";
import { EventLog, type NodeEvent } from "../common/monitoring/events.ts";
import {
  invalidNodeOption,
  realPlatform,
  type StartOptions,
  withNodeDefaults,
  withSpareFallback,
} from "../server/open.ts";
import type { Clock } from "../common/ports/clock.ts";
import { CallError } from "../rsm/service/client/contracts/call_error.ts";
import { readCheck, type ServiceReadOptions } from "../rsm/service/client/contracts/options.ts";
import { Service } from "../rsm/service/server/server.ts";
import { speculate } from "./speculation/speculate.ts";
import { serviceKinds, type ServiceOptions } from "../rsm/service/server/serving_node.ts";
import type { ClusterStatus, ServiceStatus } from "../server/status.ts";
import { ReadSlice } from "../common/async/read_slice.ts";
import { closeRejection, OptionsCheck, refuseOptions } from "../common/arguments.ts";
import { traceMethods, type Tracer } from "../rsm/service/client/tracing.ts";
import { withPinnedPaths } from "../common/platform/paths.ts";
import { Closing } from "../common/async/closing.ts";

/** Options of {@link replicate}: the node, the state and its commands. */
export interface ReplicateOptions<State extends object, Commands>
  extends ServiceOptions, ProgramOptions<NoInfer<State>> {
  /**
   * Returns the initial state of a new cluster. If a later version of your program returns additional top-level fields,
   * they are added to the stored state.
   *
   * Within a command the state behaves like ordinary objects. When the command ends, the objects that it stored are
   * copied. "Warning" means the event `valueAltered`, once for each top-level field.
   *
   * - A command stores one object, or two views of the same bytes, in two places: the call fails with a `StateError`,
   *   except for a frozen object.
   * - A value, an argument or a result is a `Buffer`, or an array, `Map` or `Set` with named properties: the call fails
   *   with a `StateError`.
   * - A command sets a property to `undefined`: the property is deleted. Warning if the command then sets it again,
   *   which moves the key to the end.
   * - A command stores its own object and then changes it: the state has the change, but the original object loses it,
   *   so that a constant stays intact (`raft/replicate/state/own_objects.ts`). Warning if the program later reads
   *   the lost change, for the first 1,000 such objects.
   * - A command changes the state after it has ended, as from `setTimeout`: the change throws a `StateError`; use
   *   `context.after`. A late write to a `Uint8Array` cannot be detected, and is lost.
   * - A command leaves a hole in an array, uses an index such as `"07"`, or an object as a key of a `Map` or `Set`: the
   *   call fails with a `StateError`.
   *
   * Names that JavaScript objects inherit, such as `constructor` and `__proto__`, are ordinary keys in the state. So
   * `accounts[name] ?? 0` is 0 even for a new user called "constructor". Installed packages, such as `dequal`, see
   * the inherited `constructor`, unless that word is a string in the argument, or the command then uses it as a key.
   * If another function that a command or selector calls reads a missing `constructor`, and nothing shows that it means
   * a key, the call fails with a `StateError`. Use `isDeepStrictEqual` from `node:util` and `Object.hasOwn`, or give a
   * bundled library `structuredClone(object)`. The other names cause one warning on the console when they yield
   * `undefined`.
   *
   * `JSON.stringify` gives the `[key, value]` pairs of a `ReplicatedMap`. Outside commands and reads, use its `copy()`,
   * because `structuredClone` throws.
   */
  readonly state: () => State;
  /**
   * Functions that change the state, by name. They run on the leader. A command that throws changes nothing. A command
   * must mutate the state object: a program that assigns to a destructured variable, as in
   * `({ visits }, by) => visits += by`, is refused.
   *
   * The leader emits `commandSlow` for a command that takes 100 ms or more. If a command outlasts the election timeout
   * (300 ms), the other nodes may elect a new leader, which receives the same call. So a leader refuses a call that has
   * already run too long on itself or on two other nodes: it fails with a `StateError`, and changes nothing. Such a
   * call normally runs at most twice (`raft/replicate/speculation/overruns.ts`). Slow timers and migrations are refused in
   * the same way, and refused work of `every` pauses for a minute.
   *
   * `--v8-flags=--invocation-count-for-turbofan=300` speeds up single calls, because V8 then optimizes rarely run code.
   */
  readonly commands: Commands;
  /**
   * Delay, in milliseconds, between the upgrade of the last member and the switch to this release's cluster version.
   * Until then, members can go back to the older release. Defaults to 10 minutes; `Infinity` waits for
   * `MembersClient.finishUpgrade`. See docs/upgrades.md.
   */
  readonly upgradeAfterMs?: number | undefined;
  /**
   * Maximum memory of the state, its jobs and its idempotency keys, in bytes; at least 1 MiB. A command that would exceed
   * it fails with a `StateError` whose `code` is "stateFull". The default is what fits in this process's heap and
   * container if the program needs little else. The leader's value applies, so give all members the same.
   */
  readonly quotaBytes?: number | undefined;
  /** Saves backups periodically; off by default. */
  readonly backups?: BackupSchedule | undefined;
  /** Records an OpenTelemetry span for each call; see examples/frameworks/traced.mjs. */
  readonly tracer?: Tracer | undefined;
}

const replicateCheck = new OptionsCheck<ReplicateOptions<object, unknown>>(invalidNodeOption, {
  ...serviceKinds,
  state: "unchecked",
  commands: "unchecked",
  upgradeAfterMs: "number",
  quotaBytes: "number",
  backups: backupsKind,
  tracer: "tracer",
  version: "unchecked",
  migrations: "unchecked",
  migrate: "unchecked",
  effects: "unchecked",
  effectTimeoutMs: "unchecked",
  every: "unchecked",
  idempotency: new OptionsCheck<ProgramOptions<object>["idempotency"]>(invalidNodeOption, {
    retentionMs: "unchecked",
    maxBytes: "unchecked",
  }),
});

/** One node of a replicated state. */
export interface Replicated<State, Commands> extends AsyncDisposable {
  /**
   * Executes a command exactly once, and resolves with its result. It can be called on any node.
   *
   * Rejects with a {@link CommandError} if the command throws. Rejects with a {@link StateError} if the command does
   * something that is not allowed, such as storing a class instance in the state, or running for so long that the
   * cluster elects a new leader. Rejects with a {@link CallError} if the call times out.
   */
  readonly call: ReplicatedCalls<Commands>;
  /**
   * Reads the state with the function `selector`, on any node. The read sees everything that was acknowledged
   * before it, and the answer is a copy. Rejects with the error that `selector` throws, or with a `NotDoneError` if no
   * leader confirms the read in time.
   */
  read<Answer>(selector: ReadFunction<State, Answer>, options?: ServiceReadOptions): Promise<CopiedAnswer<Answer>>;
  /**
   * Yields the current answer, as {@link read} returns it, and a new answer after each change that affects the answer.
   * Several changes in quick succession may produce only one answer. Rejects with a {@link CallError} when the node has
   * been partitioned for longer than the call timeout, unless `onStale` is given. Finishes when the node is closed or
   * `signal` is aborted. If several iterators use the same `selector` function, it is evaluated once for all of them.
   *
   * Every selector runs after every change, with pauses for the node's heartbeats. In an outage, `onStale` is called
   * once; when the cluster is back, the current answer is yielded, changed or not.
   */
  follow<Answer>(selector: ReadFunction<State, Answer>, options?: FollowOptions): Follow<CopiedAnswer<Answer>>;
  /** Lists, cancels and retries the cluster's timers and effects. */
  readonly jobs: Jobs;
  /**
   * Saves a backup in the file `path`, which it replaces. The backup has every call that was acknowledged before the
   * call. Needs no port. Rejects with a `BackupError`.
   */
  saveBackup(path: string): Promise<BackupInfo>;
  /** The node's status. */
  status(): ServiceStatus;
  /** Stops the node, as `await using` does. */
  close(): Promise<void>;
}

/**
 * Starts one node of a replicated state. Resolves when the node is running, possibly before the cluster has a leader.
 * Calls wait for a leader.
 */
export async function replicate<
  State extends object,
  // Both records are needed for a compile error to point at the faulty command.
  Commands extends
    & Record<string, ReplicatedCommand<CommandState<State>>>
    & { readonly [Name in CommandName]?: ReplicatedCommand<CommandState<State>> },
  // The names let `every` have an interface as its type, which a record would reject.
  CommandName extends string = string,
  EffectName extends string = never,
>(
  options:
    & Omit<ReplicateOptions<State, Commands>, "id" | "listen" | "effects" | "every">
    & Pick<StartOptions, "id" | "listen">
    & {
      readonly state: () => StorableState<State>;
      /**
       * A command can call another command with `this.other(state)`. The calling command then needs an explicit return
       * type.
       */
      readonly commands: ThisType<Commands> & { readonly [Name in CommandName]?: unknown };
      /** See {@link ProgramOptions.effects}. */
      readonly effects?:
        | (
          & Record<string, CheckedEffect>
          & { readonly [Name in EffectName]?: unknown }
          & ThisType<Readonly<Record<string, ReplicatedEffect>>>
        )
        | undefined;
      /** See {@link ProgramOptions.every}. */
      readonly every?:
        | Readonly<Record<string, number>>
        | NoInfer<string extends CommandName ? never : { readonly [Name in CommandName | EffectName]?: number }>
        | undefined;
    },
): Promise<Replicated<State, Commands>> {
  replicateCheck.assert("replicate()", options);
  const { state, commands, platform } = options;
  if (typeof state !== "function" || typeof commands !== "object" || commands === null) {
    throw new StateError(
      "Cannot replicate: `state` must be a function that returns an object, and `commands` an object of functions",
    );
  }
  const functions = commands as Record<string, ReplicatedCommand<State>>;
  const createMachine = (): ObjectMachine<State> =>
    new ObjectMachine(
      (state as () => State)(),
      functions,
      platform?.clock,
      platform?.random,
      options as ProgramOptions<State>,
    );
  // The first is created now, so that an invalid program opens nothing.
  const unused = [createMachine()];
  for (const [name, command] of Object.entries(commands)) {
    const variable = assignedVariable(String(command));
    if (variable === null) continue;
    throw new StateError(
      `Cannot replicate: the command ${name} assigns to its variable ${variable}, which does not change the state. ` +
        `Replace the parameter { ${variable} } with state, and assign to state.${variable}; or use another variable`,
    );
  }
  if (options.backups) validateSchedule(options.backups);
  const complete = withPinnedPaths(withNodeDefaults(options));
  const node = await withSpareFallback(() => serveObject<State, Commands>(unused.pop() ?? createMachine(), complete));
  return traceMethods(node, ["read"], options);
}

type ObjectOptions<State extends object, Commands> =
  & ServiceOptions
  & Partial<Pick<ReplicateOptions<State, Commands>, "state" | "upgradeAfterMs" | "backups" | "tracer">>;

/** Starts one node. `machine` must be in its initial state. */
export async function serveObject<State extends object, Commands>(
  machine: ObjectMachine<State>,
  options: ObjectOptions<State, Commands>,
): Promise<Replicated<State, Commands>> {
  const service = await Service.open(
    machine,
    {
      ...options,
      machineKind: "program",
      onStopped(error) {
        const { id, onStopped, onEvent } = options;
        // The default log omits the stack, and a custom platform has no default log.
        if (error !== null && !onStopped && !onEvent) console.error(`Node ${id} has stopped:`, error);
        return options.onStopped?.(error);
      },
    },
    { speculate, upgradeAfterMs: options.upgradeAfterMs },
  );
  try {
    return serveOpened(machine, service, options);
  } catch (error) {
    await service.close();
    throw error;
  }
}

/** Starts the tasks of an opened node, and lets it serve. */
function serveOpened<State extends object, Commands>(
  machine: ObjectMachine<State>,
  service: ObjectService,
  options: ObjectOptions<State, Commands>,
): Replicated<State, Commands> {
  const { id, timeoutMs = 10_000, platform: { clock } = realPlatform } = options;
  machine.program.emit = service.emit ?? new EventLog({ node: id, clock, onEvent: warnOnConsole }).emit;
  const client = service.client({ timeoutMs, isWrapped: true });
  const backups = options.backups && new BackupScheduler(options.backups, options, service);
  const jobs = jobsOf(client);
  const scheduler = new Scheduler(machine, service, jobs);
  service.serve({ onStatus: () => scheduler.onStatus(), onStopped: () => scheduler[Symbol.dispose]() });
  machine.limits.nodeStarted(service.node);
  measureJobs(service);
  measureState(machine, service);
  const closing = new AbortController();
  tryMigration(machine, service, closing.signal).catch((error) => service.node.fail(error));
  warnOfChangedKinds(machine, service, closing.signal).catch(() => {});
  const clusterStatus = (): Promise<ClusterStatus> => service.clusterStatus(closing.signal);
  if (options.state) machine.isConstant = constantFields(machine.program, options.state, clusterStatus);
  const contact = contactOf(service, clock, timeoutMs);
  const readiness = new Readiness(machine, service, client, timeoutMs);
  const read = <Answer>(selector: ReadFunction<State, Answer>): never =>
    machine.read(selector as (state: State) => never);
  // Selectors run in their callers' async contexts, after the node has confirmed the read, so its slice misses them.
  const selectorSlice = new ReadSlice(clock);
  const viewers = new Viewers({
    clock,
    closed: closing.signal,
    catchUp: (signal) => readiness.upToDate({ signal }),
    read: (selector) => machine.isDiscarded ? noAnswer : read(selector as ReadFunction<State, unknown>),
    nextChange: (signal) => contact.during(machine.waiting.changed, signal),
  });

  // Initialize eagerly, because `connect()` clients cannot set the initial state.
  void readiness.initialize({ timeoutMs: Infinity, signal: closing.signal }).catch(() => {});
  const stop = async (): Promise<void> => {
    closing.abort(new Error("the node was closed"));
    scheduler[Symbol.dispose]();
    selectorSlice.stop();
    await client[Symbol.asyncDispose]();
    if (backups) {
      await backups.finish(service.node.status());
      await backups.close();
    }
    await service[Symbol.asyncDispose]();
  };
  const stopping = new Closing();
  const close = (): Promise<void> => stopping.run(stop);
  return {
    call: callsOf(async (call, callOptions) => {
      await readiness.initialize(callOptions);
      return await client.execute(call, callOptions);
    }, options),
    async read(selector, readOptions) {
      readCheck.assert("read()", readOptions ?? {}, { selector: [selector, "function"] });
      for (;;) {
        await readiness.upToDate(readOptions);
        const outcome = await selectorSlice.runInOrder(() => {
          // A restore may have begun since the wait ended.
          return machine.isDiscarded ? null : { answer: withPrototypes(read(selector)) };
        });
        if (outcome !== null) return outcome.answer;
      }
    },
    follow: (selector, followOptions) => new Follow(viewers, selector, followOptions),
    jobs,
    async saveBackup(path) {
      refuseOptions("saveBackup()", arguments[1]);
      return await saveOnDemand(path, options, service);
    },
    status: () => service.status(),
    close: (...given) => closeRejection(given) ?? close(),
    [Symbol.asyncDispose]: close,
  };
}

function contactOf(service: ObjectService, clock: Clock, limitMs: number): ContactMonitor {
  return new ContactMonitor({
    clock,
    limitMs,
    isLost: () => service.node.activeLeader === null,
    error: () =>
      new CallError(
        "notDone",
        "timeout",
        `${service.id} is cut off; ${service.unavailableReason || "it has no leader"}`,
      ),
  });
}

function measureJobs(service: ObjectService): void {
  service.metrics?.onRead(({ jobs, jobsRetrying, jobsOverdue }) => {
    const { timers = 0, effects = 0, failedJobs = 0, retrying = 0, overdueMs = 0 } = service.status().figures;
    jobs.set(Number(timers), { kind: "timer" });
    jobs.set(Number(effects), { kind: "effect" });
    jobs.set(Number(failedJobs), { kind: "failed" });
    jobsRetrying.set(Number(retrying));
    jobsOverdue.set(Number(overdueMs) / 1000);
  });
}

function measureState<State extends object>(machine: ObjectMachine<State>, service: ObjectService): void {
  service.metrics?.onRead(({ stateEntries, stateUsage }) => {
    const { state, usedBytes, limits } = machine;
    stateEntries.set(state.entries);
    stateUsage.set(state.entries / maxEntries, { limit: "entries" });
    stateUsage.set(usedBytes / limits.quotaBytes, { limit: "quota" });
    stateUsage.set(state.bytes / limits.plainBytes, { limit: "plain" });
  });
}

/** Reports the program's problems if there is no `onEvent`. */
function warnOnConsole({ level, message }: NodeEvent): void {
  if (level !== "info") console.warn(message);
}
