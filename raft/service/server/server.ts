/**
 * The server of a replicated machine, the same on every node. It executes the clients' requests if the node leads, and
 * names the leader otherwise.
 *
 * @module
 */
import type { NodeId } from "../../core/types.ts";
import type { NotDoneReason } from "../../node/errors.ts";
import type { RaftNode } from "../../node/node.ts";
import type { VersionObstacle } from "../../node/members_port.ts";
import type { MachineOptions } from "../../node/options.ts";
import { type ReadOptions, ReplicatedStateMachine } from "../../embed/replicated_state_machine.ts";
import { sourceOf, type StateMachine } from "../../node/state_machine.ts";
import { type NodeOptions, type OpenedRaft, openRaft, type OperatorRefusal, realPlatform } from "../../embed/open.ts";
import type { Clock } from "../../ports/clock.ts";
import { Access, type AccessOptions } from "./access.ts";
import { ServiceClient } from "../client/client.ts";
import type { LogCommand, SpeculativeEntry } from "./changes_entry.ts";
import type { ServiceClientOptions } from "../client/options.ts";
import type { ServedMachine } from "../served_machine.ts";
import type { ServiceRequest, SessionResult } from "../protocol.ts";
import { SpeculativeExecutor } from "./speculation.ts";
import { failureReply, type Refusal, refusalOf, refusalToCbor } from "../replies.ts";
import { answerRequest, type Served } from "./requests.ts";
import { SpeculativeSessions } from "./speculative_sessions.ts";
import { Sessions } from "./sessions.ts";
import { askCluster, type ClusterStatus, type ServiceStatus, serviceStatusOf } from "../status.ts";
import { type TakenView, Views } from "../views.ts";
import type { BodyReader } from "../../wire/rpc.ts";
import type { Caller, RpcHandler } from "../../wire/rpc_server.ts";

/** Restrictions of a service, if clients may not use everything that its machine can do. */
export interface ServiceRules<Command, Query>
  extends Partial<Pick<AccessOptions<Command, unknown, Query, unknown>, "tokens" | "rights">> {
  /**
   * For a machine whose commands only the leader runs: how long all members must have understood that before the cluster
   * uses it, in milliseconds; 0 by default.
   */
  readonly upgradeAfterMs?: number | undefined;
  /** Returns why a request is refused, or null. A text is for a request that is never accepted. */
  readonly objection?: (request: ServiceRequest<Command, Query>) => Refusal | string | null;
}

type Node<Command, Result, Query, Answer> = ServingNode<
  LogCommand<Command, Result>,
  SessionResult<Result>,
  readonly Query[],
  readonly Answer[]
>;

type AnySessions<Command, Result, Query, Answer> =
  | Sessions<Command, Result, Query, Answer, SpeculativeEntry<Result>>
  | SpeculativeSessions<Command, Result, Query, Answer>;

/** A running node of a service. */
export class Service<Command, Result, Query, Answer> implements AsyncDisposable {
  /** The node's name. */
  readonly id: string;
  /** Where the node listens, `HOST:PORT`; the actual port if 0 was requested. */
  readonly address: string;
  readonly #options: ServiceOptions;
  readonly #node: Node<Command, Result, Query, Answer>;
  readonly #sessions: AnySessions<Command, Result, Query, Answer>;
  readonly #served: Served<Command, Result, Query, Answer>;
  /** The access of each connected caller. */
  readonly #access = new WeakMap<Caller, Access<Command, Result, Query, Answer>>();
  readonly #views: Views<Query>;
  /** Null if all replicas run the machine's commands. */
  readonly #runs: SpeculativeExecutor<Command, Result, Query, Answer> | null;
  readonly #rules: ServiceRules<Command, Query>;

  private constructor(
    options: ServiceOptions,
    rules: ServiceRules<Command, Query>,
    sessions: AnySessions<Command, Result, Query, Answer>,
    node: Node<Command, Result, Query, Answer>,
  ) {
    const { opened, replica } = node;
    this.id = options.id;
    this.address = opened.address;
    this.#options = options;
    this.#rules = rules;
    this.#sessions = sessions;
    this.#node = node;
    const { clock, random } = options.platform ?? realPlatform;
    this.#views = new Views({
      clock,
      random,
      take: (query) => query === undefined ? replica.view() : excerptOf(sessions.inner, query),
    });
    this.#runs = sessions instanceof SpeculativeSessions && sessions.inner.running !== undefined
      ? new SpeculativeExecutor({
        sessions,
        replica,
        clock: opened.clock,
        random,
        tell: opened.tell,
        upgradeAfterMs: rules.upgradeAfterMs ?? 0,
      })
      : null;
    this.#served = {
      machine: sessions.inner,
      submit: (command, entry, callback) => (this.#runs ?? replica).submitDecoded(command, entry, callback),
      read: (queries, consistency, callback) => replica.readWith(queries, consistency, callback),
      node: replica.node,
      refusal: (reason, leader) => node.refusal(reason, leader),
      status: () => this.status(),
      views: this.#views,
    };
  }

  /**
   * Opens the data directory and the port, restores the stored state and takes part. Resolves when the node runs,
   * possibly before the cluster has a leader. Rejects when the options are wrong, the directory belongs to another node
   * or process, or the port is taken; the message says what to change.
   */
  static async start<Command, Result, Query, Answer>(
    machine: ServedMachine<Command, Result, Query, Answer>,
    options: ServiceOptions,
    rules: ServiceRules<Command, Query> = {},
  ): Promise<Service<Command, Result, Query, Answer>> {
    // A machine with only `repeat` can still replay a log that has speculative entries.
    const isSpeculative = machine.running !== undefined || machine.repeat !== undefined;
    const sessions: AnySessions<Command, Result, Query, Answer> = isSpeculative
      ? new SpeculativeSessions(machine)
      : new Sessions(machine);
    const { service } = await ServingNode.start({
      ...options,
      onStopped: (reason) => {
        machine.waiting?.close();
        options.onStopped?.(reason);
      },
    }, {
      readRequest: (item, offset, isOwn) => sessions.protocol.readRequest(item, offset, isOwn),
      isCommand: ({ kind }) => kind === "execute",
      machine: (_clock, emit) => {
        if (sessions instanceof SpeculativeSessions) sessions.emit = emit;
        return sessions;
      },
      front: (node) => new Service(options, rules, sessions, node).#front,
    });
    return service;
  }

  get #front(): RequestHandler<ServiceRequest<Command, Query>> & {
    readonly service: Service<Command, Result, Query, Answer>;
  } {
    return {
      service: this,
      handle: (request, respond, client, hold) => {
        const objection = this.#rules.objection?.(request) ?? null;
        if (typeof objection === "string") respond(refusalToCbor({ kind: "badRequest", message: objection }));
        else if (objection !== null) respond(refusalToCbor(objection));
        else answerRequest(this.#accessOf(client.caller), request, respond, client, hold);
      },
      authorizeOperator: (caller) => this.#accessOf(caller).authorizeOperator(),
      figures: () => ({ sessions: this.#sessions.size, figures: this.#sessions.inner.figures?.() ?? {} }),
      onStatus: () => this.#runs?.look(),
    };
  }

  #accessOf(caller: Caller): Access<Command, Result, Query, Answer> {
    let access = this.#access.get(caller);
    if (access === undefined) {
      const { node } = this.#node.replica;
      const { tokens = () => this.#sessions.tokens, rights } = this.#rules;
      access = new Access({ served: this.#served, tokens, node, rights }, caller);
      this.#access.set(caller, access);
    }
    return access;
  }

  /** The driver below: configuration changes, leadership transfer. */
  get node(): RaftNode {
    return this.#node.replica.node;
  }

  /** The node's clock. Its wall time follows that of a majority; see `ClusterClock`. */
  get clock(): Clock {
    return this.#node.opened.clock;
  }

  /** Cluster time of the last applied entry, in milliseconds since the Unix epoch; 0 before the first. */
  get clusterTimeMs(): number {
    return this.#node.replica.clusterTimeMs;
  }

  /** Whether a snapshot is being written. */
  get isTakingSnapshot(): boolean {
    return this.#node.replica.isTakingSnapshot;
  }

  /** The node's status. */
  status(): ServiceStatus {
    return this.#node.status();
  }

  /**
   * Reports an event to `onEvent`; undefined without one.
   *
   * @internal
   */
  get tell(): OpenedRaft["tell"] {
    return this.#node.opened.tell;
  }

  /**
   * The node's metrics.
   *
   * @internal
   */
  get metrics(): OpenedRaft["metrics"] {
    return this.#node.opened.metrics;
  }

  /**
   * The id of the node's cluster, and whether it continues another one: from a backup, or from one of its directories.
   *
   * @internal
   */
  get cluster(): { readonly id: string; readonly isContinuation: boolean } {
    const { clusterId, isContinuation } = this.#node.opened.members;
    return { id: clusterId, isContinuation };
  }

  /**
   * What this node lacks to serve calls, for its callers; "" if it follows a leader.
   *
   * @internal
   */
  get obstacle(): string {
    const { members } = this.#node.opened;
    if (members.waiting !== "" || this.node.leader !== null) return members.waiting;
    const silent = members.peers().filter(({ connected }) => !connected).map(({ id }) => id);
    return silent.length === 0
      ? ""
      : `no majority: ${silent.join(", ")} ${silent.length > 1 ? "do" : "does"} not answer`;
  }

  /**
   * Asks all members for their status.
   *
   * @internal
   */
  clusterStatus(signal: AbortSignal): Promise<ClusterStatus> {
    return this.#node.clusterStatus(signal);
  }

  /**
   * Queries this node's own replica, without a request. The caller must not change what the answer refers to. Rejects
   * with a `NotDoneError` if no leader confirms in time that the replica is up to date.
   */
  async read(query: Query, options?: ReadOptions): Promise<Answer> {
    const [answer] = await this.#node.replica.read([query], options);
    return answer as Answer;
  }

  /**
   * Resolves once this replica has applied all that was acknowledged before the call. Rejects with a `NotDoneError`.
   */
  async caughtUp(options?: ReadOptions): Promise<void> {
    await this.#node.replica.read([], options);
  }

  /**
   * Proposes a command of the node itself if this node leads, for example for timeouts. The command may be lost;
   * `onEnded` is called when its outcome is known.
   */
  propose(command: Command, onEnded: () => void): void {
    const plain = { kind: "plain", commands: [command] } as const;
    this.#node.replica.submitDecoded(plain, this.#sessions.commandCodec.encode(plain), onEnded);
  }

  /** See `ReplicatedStateMachine.raiseVersion`. */
  raiseVersion(version: number, understoodForMs: number): Promise<VersionObstacle | null> {
    return this.#node.replica.raiseVersion(version, understoodForMs);
  }

  /** Returns a client of this cluster that connects to this node first. */
  client(options: Partial<ServiceClientOptions> = {}): ServiceClient<Command, Result, Query, Answer> {
    const { clusterName = "balsa", platform = realPlatform, tls, token } = this.#options;
    const { network, clock, random } = platform;
    const { protocol } = this.#sessions.inner;
    return new ServiceClient([this.address], protocol, {
      ...{ clusterName, network, tls, token, clock, random, obstacle: () => this.obstacle },
      ...options,
    });
  }

  /** Transfers leadership, stops the node, answers all waiting callers, and closes the port and the directory. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#views.close();
    await this.#node[Symbol.asyncDispose]();
  }
}

/** Returns a view of what a query selects; null if the machine has none. */
function excerptOf<Query>(
  machine: Pick<ServedMachine<never, unknown, Query, unknown>, "excerpt">,
  query: Query,
): TakenView | null {
  const slices = machine.excerpt?.(query) ?? null;
  return slices === null ? null : { header: new Uint8Array(), source: sourceOf(slices) };
}

/** Options of one node of a service; see `NodeOptions` and `MachineOptions`. */
export type ServiceOptions =
  & NodeOptions
  & {
    /** The token that the node's own clients present if there are no node certificates; see `TokensClient`. */
    readonly token?: string | undefined;
  }
  & Pick<MachineOptions<never, unknown>, "maxRaftState" | "timeoutMs" | "onStatus" | "onStopped">;

/** What answers the clients of a node. */
export interface RequestHandler<Request> {
  /** Answers a request. */
  readonly handle: RpcHandler<Request>;
  /** Returns why a caller must not change the members; null if it may. */
  authorizeOperator(caller: Caller): OperatorRefusal | null;
  /** Returns the machine's part of the node's status. */
  figures(): Pick<ServiceStatus, "sessions" | "figures">;
  /** Called when the node's status has changed, for example because another node leads. */
  onStatus(): void;
}

/** What kind of node to start. */
interface Serving<Request, Command, Result, Query, Answer, Made extends RequestHandler<Request>> {
  /** Decodes the body of a request. */
  readonly readRequest: BodyReader<Request>;
  /** Whether a request may change the state, so that its outcome is unknown if it fails. */
  readonly isCommand: (request: Request) => boolean;
  /** Makes the machine. The clock's wall time follows that of a majority. */
  readonly machine: (clock: Clock, emit: OpenedRaft["tell"]) => StateMachine<Command, Result, Query, Answer>;
  /** Called once, when the machine runs. */
  readonly front: (node: ServingNode<Command, Result, Query, Answer>) => Made;
}

/**
 * A running node that serves clients: a service or a group of shards. It opens the node, refuses requests
 * until the machine runs, reports the node's status, and closes everything in the right order.
 */
export class ServingNode<Command, Result, Query, Answer> implements AsyncDisposable {
  /** The node's name. */
  readonly id: string;
  /** The open ports of the node. */
  readonly opened: OpenedRaft;
  /** The replicated machine. */
  readonly replica: ReplicatedStateMachine<Command, Result, Query, Answer>;
  readonly #options: ServiceOptions;
  readonly #figures: RequestHandler<never>["figures"];

  private constructor(
    options: ServiceOptions,
    opened: OpenedRaft,
    replica: ReplicatedStateMachine<Command, Result, Query, Answer>,
    figures: RequestHandler<never>["figures"],
  ) {
    this.id = options.id;
    this.#options = options;
    this.opened = opened;
    this.replica = replica;
    this.#figures = figures;
  }

  /**
   * Opens the data directory and the port, restores the state and takes part; see `Service.start`. Returns what `front` has
   * made.
   */
  static async start<Request, Command, Result, Query, Answer, Made extends RequestHandler<Request>>(
    options: ServiceOptions,
    { readRequest, isCommand, machine, front: frontOf }: Serving<Request, Command, Result, Query, Answer, Made>,
  ): Promise<Made> {
    let node: ServingNode<Command, Result, Query, Answer> | null = null;
    let front: Made | null = null;
    const opened = await openRaft<Request>(options, {
      readRequest,
      onRequest: (request, respond, client, hold) => {
        if (front !== null) front.handle(request, respond, client, hold);
        else respond(refusalToCbor({ kind: "unavailable", message: "this node is starting" }));
      },
      failureReply: (failure) => failureReply(failure, isCommand(failure.request)),
      authorizeOperator: (caller) =>
        front === null ? { kind: "busy", reason: "the node is starting" } : front.authorizeOperator(caller),
      clusterStatus: (signal) => node?.clusterStatus(signal) ?? null,
    });
    try {
      const replica = await ReplicatedStateMachine.attach(opened, {
        ...options,
        machine: machine(opened.clock, opened.tell),
        onStatus: (status) => {
          front?.onStatus();
          options.onStatus?.(status);
        },
      });
      node = new ServingNode(options, opened, replica, () => front?.figures() ?? { sessions: 0, figures: {} });
      return front = frontOf(node);
    } catch (error) {
      await opened[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** The node's status. */
  status(): ServiceStatus {
    const { members, clientCount, maxConnections, concerns } = this.opened;
    return serviceStatusOf(this.replica.status(), {
      ...this.#figures(),
      id: this.id,
      version: this.replica.node.version,
      clusterName: this.#options.clusterName ?? "balsa",
      clusterId: members.clusterId,
      connections: clientCount(),
      maxConnections,
      concerns: concerns(),
      peers: members.peers(),
    });
  }

  /** Asks all members for their status. */
  clusterStatus(signal: AbortSignal): Promise<ClusterStatus> {
    return askCluster(this.opened, this.status(), signal);
  }

  /** Returns the reply for a command or query that was not executed. */
  refusal(reason: NotDoneReason, leader: NodeId | null): Refusal {
    return refusalOf(reason, leader, this.opened.members);
  }

  /** Transfers leadership, stops the node, answers all waiting callers, and closes the port and the directory. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.replica[Symbol.asyncDispose]();
    await this.opened[Symbol.asyncDispose]();
  }
}
