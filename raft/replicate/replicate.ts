/**
 * Replicates a state of your own: an object, and functions that change it.
 *
 * @example A bank on one node; name more peers for one that survives failures
 * ```ts
 * import { replicate } from "@balsa/balsa";
 *
 * interface Transfer {
 *   from: string;
 *   to: string;
 *   amount: number;
 * }
 *
 * await using bank = await replicate({
 *   id: "n1",
 *   listen: "127.0.0.1:7001",
 *   peers: { n1: "127.0.0.1:7001" },
 *   dataDir: await Deno.makeTempDir(),
 *   state: () => ({ accounts: { ann: 10, bob: 0 } as Record<string, number> }),
 *   commands: {
 *     transfer({ accounts }, { from, to, amount }: Transfer) {
 *       accounts[from] = (accounts[from] ?? 0) - amount;
 *       accounts[to] = (accounts[to] ?? 0) + amount;
 *       if (accounts[from] < 0) throw new Error("not enough money");
 *     },
 *   },
 * });
 * await bank.call.transfer({ from: "ann", to: "bob", amount: 4 });
 * await bank.call.transfer({ from: "ann", to: "bob", amount: 40 }).catch((error) => console.log(error.message)); // not enough money
 * console.log(await bank.read(({ accounts }) => accounts.bob)); // 4
 * ```
 *
 * @module
 */
import { type LargeCollection, StateError, withPrototypes } from "./copy.ts";
import { Follow, LostContact } from "./follow.ts";
import { initialProblem, ObjectMachine, type ObjectResult, type ReplicatedCommand } from "./object_machine.ts";
import { MemberPrograms } from "./old_commands.ts";
import { decodePlain, encodePlain } from "./state.ts";
import { defaultUpgradeAfterMs } from "../node/members_port.ts";
import { type NodeOptions, realPlatform } from "../embed/open.ts";
import { CallError } from "../service/client/calls.ts";
import { changesVersion } from "../service/server/changes_entry.ts";
import type { ServiceCallOptions, ServiceReadOptions } from "../service/client/options.ts";
import { Service, type ServiceOptions } from "../service/server/server.ts";
import type { ServiceStatus } from "../service/status.ts";

export type { CommandResult, NotAPromise, ReplicatedCommand, ReplicatedContext } from "./object_machine.ts";
export { ReplicatedMap, type ReplicatedRange } from "./replicated_map.ts";
export { type LargeCollection, StateError } from "./copy.ts";
export type { Follow } from "./follow.ts";
export { CallError, type CallErrorReason } from "../service/client/calls.ts";

/** Options of {@link replicate}: the node, the state and its commands. */
export interface ReplicateOptions<State extends object, Commands> extends ServiceOptions {
  /** Returns the initial state; used once in the life of a cluster. */
  readonly state: () => State;
  /**
   * Functions that change the state, by name. They run on the leader. A command that throws changes nothing. It changes the
   * state that it gets, not a variable: `({ visits }, by) => visits += by` changes nothing, either.
   */
  readonly commands: Commands;
  /**
   * After an upgrade from a release in which all nodes ran the commands: how long all members must have run this one
   * before the cluster makes use of it, in milliseconds; 10 minutes by default. Until then they can go back.
   */
  readonly upgradeAfterMs?: number | undefined;
}

/** The error of a command that has thrown. It has changed nothing. */
export class CommandError extends Error {
  /** The class name, for logs. */
  override readonly name = "CommandError";
  /** The `code` of the error that the command has thrown, if that is a text or a number. */
  readonly code: string | number | undefined;

  /** Made by the caller's node. */
  constructor(message?: string, options?: ErrorOptions & { readonly code?: string | number | undefined }) {
    super(message, options);
    this.code = options?.code;
  }
}

/** A type that says more than the error that it causes. */
export type Scalar = string | number | bigint | boolean | symbol | null | undefined;

/** A state without what cannot be stored: instances of classes, and functions. */
export type StorableState<State> = unknown extends State ? State
  : State extends Scalar | Date | Uint8Array | LargeCollection ? State
  : State extends (...values: never) => unknown ? "The state cannot have functions, nor instances of classes"
  : State extends ReadonlyMap<infer Key, infer Value> ? Map<Key, StorableState<Value>>
  : State extends ReadonlySet<unknown> ? State
  : { [Key in keyof State]: StorableState<State[Key]> };

/** An empty list whose type is not known, as in `{ todos: [] }`. TypeScript lets nothing in; this says what to do. */
export type UntypedList = never[] & {
  /** Refuses everything. */
  push(item: "Give the empty list its type, as in `todos: [] as Todo[]`"): number;
  /** Refuses everything. */
  unshift(item: "Give the empty list its type, as in `todos: [] as Todo[]`"): number;
};

/** Whether something is an {@link UntypedList}. */
export type IsUntyped<Value> = Value extends readonly (infer Item)[]
  ? [Item, number] extends [never, Value["length"]] ? true : false
  : false;

/** The state as commands see it. */
export type CommandState<State> = true extends { [Key in keyof State]-?: IsUntyped<State[Key]> }[keyof State]
  ? { [Key in keyof State]: IsUntyped<State[Key]> extends true ? UntypedList : State[Key] }
  : State;

/** The state as reads see it: properties cannot be assigned. */
export type ReadonlyState<State> = unknown extends State ? State
  : State extends Scalar | Date | Uint8Array | LargeCollection | ((...values: never) => unknown) ? State
  : State extends Map<infer Key, infer Value> ? Map<Key, ReadonlyState<Value>>
  : State extends ReadonlySet<unknown> ? State
  : State extends readonly unknown[] ? { [Key in keyof State]: ReadonlyState<State[Key]> }
  : { readonly [Key in keyof State]: ReadonlyState<State[Key]> };

/** An answer of a read. It is a copy, which the caller may change. */
export type CopiedAnswer<Answer> = unknown extends Answer ? Answer
  : Answer extends Scalar | Date | Uint8Array | LargeCollection | ((...values: never) => unknown) ? Answer
  : Answer extends Map<infer Key, infer Value> ? Map<Key, CopiedAnswer<Value>>
  : Answer extends ReadonlySet<unknown> ? Answer
  : Answer extends readonly unknown[] ? { [Key in keyof Answer]: CopiedAnswer<Answer[Key]> }
  : { -readonly [Key in keyof Answer]: CopiedAnswer<Answer[Key]> };

/** A function that reads the state. (A method type, so that it may declare the type of the state.) */
export type ReadFunction<State, Answer> = { look(state: ReadonlyState<State>): Answer }["look"];

/** A command as callers see it; with options for a single call after the argument. */
export interface ReplicatedCall<Argument extends readonly unknown[], Result> {
  (argument: Argument[0], options: ServiceCallOptions): Promise<Result>;
  (...argument: Argument): Promise<Result>;
}

/** The commands as callers see them. */
export type ReplicatedCalls<Commands> = {
  readonly [Name in keyof Commands]: Commands[Name] extends (...values: infer Values) => infer Result
    ? ReplicatedCall<ReplicatedArgument<Values>, Result>
    : never;
};

/** A command's parameters without the state. */
export type ReplicatedArgument<Values extends readonly unknown[]> = Values extends
  readonly [unknown, infer Argument, ...unknown[]] ? [argument: Argument]
  : Values extends readonly [] | readonly [unknown] ? []
  : [argument?: Values[1]];

/** One node of a replicated state. */
export interface Replicated<State, Commands> extends AsyncDisposable {
  /**
   * Executes a command exactly once, called on any node, and resolves with its result. Rejects with a
   * {@link CommandError} if it throws, with a {@link StateError} if it does something that commands cannot, such as
   * putting an instance of a class into the state, and with a {@link CallError} if no answer arrives in time.
   */
  readonly call: ReplicatedCalls<Commands>;
  /**
   * Reads the state, on any node, after everything that was acknowledged before. The answer is a copy. Rejects with the
   * error that `look` throws, and with a `NotDoneError` if no leader confirms the read in time.
   */
  read<Answer>(look: ReadFunction<State, Answer>, options?: ServiceReadOptions): Promise<CopiedAnswer<Answer>>;
  /**
   * Yields the answer now, as {@link read} returns it, and again after each change that alters it. Several changes that
   * come together yield one answer. Rejects with a {@link CallError} when the node has been cut off for as long as a call
   * may take, so that the last answer may be out of date. Ends when the node is closed, or when `signal` is aborted.
   */
  follow<Answer>(
    look: ReadFunction<State, Answer>,
    options?: { readonly signal?: AbortSignal | undefined },
  ): Follow<CopiedAnswer<Answer>>;
  /** The node's status. */
  status(): ServiceStatus;
}

/**
 * Starts one node of a replicated state. Resolves when the node runs, possibly before the cluster has a leader. Calls
 * wait for a leader.
 */
export async function replicate<
  State extends object,
  Commands extends Record<string, ReplicatedCommand<CommandState<State>>>,
>(
  options: ReplicateOptions<State, Commands> & {
    readonly state: () => StorableState<State>;
    /** A command can call another one: `this.other(state)`. It then needs the type of its result. */
    readonly commands: ThisType<Commands>;
  },
): Promise<Replicated<State, Commands>> {
  const { state, commands, platform } = options;
  if (typeof state !== "function" || typeof commands !== "object" || commands === null) {
    throw new StateError(
      "Cannot replicate: give `state`, a function that returns an object, and `commands`, functions by name",
    );
  }
  const functions = commands as Record<string, ReplicatedCommand<State>>;
  const machine = new ObjectMachine((state as () => State)(), functions, platform?.clock, platform?.random);
  for (const [name, command] of Object.entries(commands)) {
    const variable = assignedVariable(String(command));
    if (variable === null) continue;
    console.warn(
      `The command ${name} assigns its variable ${variable}, which does not change the state. Write state.${variable}, ` +
        `and the parameter state instead of { ${variable} }`,
    );
  }
  if (platform !== undefined) return await serveObject(machine, options);
  const claim = claimProcess(options);
  try {
    const node = await serveObject<State, Commands>(machine, options, claim);
    closeWithServer(node);
    return node;
  } catch (error) {
    claim[Symbol.dispose]();
    throw error;
  }
}

/** Starts one node with a machine in its initial state. `claim` is disposed of with the node. */
export async function serveObject<State extends object, Commands>(
  machine: ObjectMachine<State>,
  options: ServiceOptions & Pick<ReplicateOptions<State, Commands>, "upgradeAfterMs">,
  claim?: Disposable,
): Promise<Replicated<State, Commands>> {
  const { id, onStopped = (error) => logStop(id, error), timeoutMs = 10_000 } = options;
  const { upgradeAfterMs = defaultUpgradeAfterMs, platform: { clock } = realPlatform } = options;
  const initial = machine.state.encode();
  const service = await Service.start(machine, { ...options, onStopped }, { upgradeAfterMs });
  const client = service.client({ timeoutMs });
  const closing = new AbortController();
  const programs = new MemberPrograms({
    sources: machine.sources,
    clusterStatus: () => service.clusterStatus(closing.signal),
    warn: (message) => service.tell === undefined ? console.warn(message) : service.tell("commandDiffers", message),
  });
  const contact = new LostContact({
    ...{ clock, limitMs: timeoutMs },
    isLost: () => service.node.activeLeader === null,
    error: () => new CallError("notDone", "timeout", `${id} is cut off; ${service.obstacle || "it has no leader"}`),
  });

  /**
   * Sets the initial state. Several callers may send it at the same time, and the first one counts. So no caller
   * depends on another one's timeout.
   */
  async function initialize(callOptions?: ServiceCallOptions): Promise<void> {
    if (machine.isInitialized) return;
    const problem = initialProblem(initial);
    if (problem !== null) throw new StateError(problem);
    await client.execute({ kind: "initialize", state: initial }, callOptions);
  }

  async function upToDate(readOptions?: ServiceReadOptions): Promise<void> {
    if (readOptions?.consistency !== "stale") await initialize(readOptions);
    await service.caughtUp({ timeoutMs, ...readOptions });
  }

  // Processes that are no members cannot set it.
  void initialize({ timeoutMs: Infinity, signal: closing.signal }).catch(() => {});
  return {
    call: callsOf(async (name, argument, callOptions) => {
      await initialize(callOptions);
      if (service.node.clusterVersion < changesVersion && !programs.isShared(name)) await programs.check(name);
      return await client.execute({ kind: "call", name, argument }, callOptions);
    }),
    async read(look, readOptions) {
      await upToDate(readOptions);
      return withPrototypes(machine.state.read(look as (state: State) => never));
    },
    follow: (look, { signal } = {}) =>
      new Follow(
        {
          begin: (signal) => upToDate({ signal }),
          read: () => machine.state.read(look as (state: State) => never),
          nextChange: (signal) => contact.during(machine.waiting.changed, signal),
        },
        closing.signal,
        signal,
      ),
    status: () => service.status(),
    async [Symbol.asyncDispose]() {
      closing.abort(new Error("the node was closed"));
      await client[Symbol.asyncDispose]();
      await service[Symbol.asyncDispose]();
      claim?.[Symbol.dispose]();
    },
  };
}

/** Returns the commands as callers see them; `execute` gets the encoded argument. */
export function callsOf<Commands>(
  execute: (name: string, argument: Uint8Array, options: ServiceCallOptions) => Promise<ObjectResult>,
): ReplicatedCalls<Commands> {
  const call = async (name: string, argument: unknown, options: unknown): Promise<unknown> => {
    const encoded = encodePlain(argument, "argument") as Uint8Array;
    // `numbers.map(app.call.add)` passes an index.
    const result = await execute(name, encoded, typeof options === "object" && options !== null ? options : {});
    if (result.kind === "done") return withPrototypes(decodePlain(result.value));
    const { message, code } = result;
    throw result.kind === "threw" ? new CommandError(message, { code }) : new StateError(message);
  };
  return new Proxy({}, {
    // An object with the property "then" is treated as a promise.
    get: (_, name) =>
      typeof name === "string" && name !== "then"
        ? (argument: unknown, options: unknown) => call(name, argument, options)
        : undefined,
  }) as ReplicatedCalls<Commands>;
}

/**
 * Returns the variable that a command takes out of the state and assigns, as in `({ visits }, by) => visits += by`; null
 * if there is none. That changes nothing, while `({ list }) => list.push(1)` does.
 */
export function assignedVariable(source: string): string | null {
  const [, names = ""] = /^[^(]*\(\s*\{([^{}]*)\}/.exec(source) ?? [];
  for (const part of names.split(",")) {
    const [, key = "", variable = key] = /^\s*([\w$]+)\s*(?::\s*([\w$]+))?/.exec(part) ?? [];
    if (key === "") continue;
    const name = variable.replaceAll("$", "\\$");
    const assigned = `(?<![.\\w$])${name}\\s*(?:\\+\\+|--|(?:[-+*/%&|^]|\\*\\*|\\?\\?|&&|\\|\\|)?=(?![=>]))`;
    if (new RegExp(`${assigned}|(?:\\+\\+|--)${name}(?![\\w$])`).test(source.slice(source.indexOf("}") + 1))) {
      return key;
    }
  }
  return null;
}

function logStop(id: string, error: unknown): void {
  if (error !== null && error !== undefined) console.error(`Node ${id} has stopped:`, error);
}

// A node and the process that it runs in.

/** The nodes of this process, also after a hot reload that has loaded this module again. */
const nodes: Map<string, string> = Reflect.get(globalThis, Symbol.for("balsa.nodes")) ?? new Map();
Reflect.set(globalThis, Symbol.for("balsa.nodes"), nodes);

/** Notes that this process runs a node. Throws a {@link StateError} if it runs the same one already. */
function claimProcess({ id, dataDir }: Pick<NodeOptions, "id" | "dataDir">): Disposable {
  if (nodes.has(dataDir)) {
    throw new StateError(
      `Cannot start node ${id}: this process runs ${
        nodes.get(dataDir)
      } on ${dataDir} already, perhaps since before a hot ` +
        "reload. Keep the node, `globalThis.app ??= await replicate(…)`, or close it first, `await app[Symbol.asyncDispose]()`",
    );
  }
  nodes.set(dataDir, id);
  return {
    [Symbol.dispose]() {
      nodes.delete(dataDir);
    },
  };
}

/** How long after the signal the server's last requests may still call the node, in milliseconds. */
const lastRequestsMs = 500;

/** How often to look whether the main module has been evaluated, in milliseconds. */
const pollMs = 100;

/**
 * Closes a node at SIGTERM if `deno serve` runs the program. That closes the server, and then waits until nothing else
 * is open. A program that `deno run` runs is ended by the system, or closes its nodes itself.
 */
function closeWithServer(node: AsyncDisposable): void {
  if (typeof Deno === "undefined") return;
  const close = (): void => {
    Deno.removeSignalListener("SIGTERM", close);
    setTimeout(() => void node[Symbol.asyncDispose](), lastRequestsMs);
  };
  isServed().then((isServed) => isServed && Deno.addSignalListener("SIGTERM", close), () => {});
}

/** Whether the main module exports the handler of a server. */
async function isServed(): Promise<boolean> {
  const main = await import(Deno.mainModule);
  for (;;) {
    try {
      return typeof main.default?.fetch === "function";
    } catch (error) {
      // The module still waits for this node, or for something else.
      if (!(error instanceof ReferenceError)) throw error;
    }
    await new Promise<void>((resolve) => Deno.unrefTimer(setTimeout(resolve, pollMs)));
  }
}
