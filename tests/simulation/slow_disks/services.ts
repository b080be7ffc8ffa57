/**
 * The services that run on slow disks: a store, and a state machine whose members forward commands.
 *
 * @module
 */
import { Clerk, KvServer } from "../../../kv/mod.ts";
import { type NodeOptions, type Platform, ReplicatedStateMachine } from "../../../raft/mod.ts";
import type { RaftNode } from "../../../raft/node/node.ts";
import { sourceOf } from "../../../raft/rsm/machine/state_machine.ts";
import type { Server } from "../../support/simulated_cluster.ts";
import type { Append } from "./progress.ts";

export interface ServiceNode extends Server {
  readonly node: RaftNode;
}

export interface Client {
  readonly append: Append;
  readonly read: (key: string) => Promise<string>;
}

export interface Service {
  start(options: NodeOptions & { readonly platform: Platform }): Promise<ServiceNode>;
  /** `running` returns some node that is running. */
  connect(
    addresses: readonly string[],
    options: Platform & { readonly timeoutMs?: number },
    running: () => Promise<ServiceNode>,
  ): Client;
}

/** Small enough that a new member needs a snapshot. All other options are the defaults. */
const compaction = { maxRaftState: 4_000, limits: { maxRetainedBytes: 0 } };

export const store: Service = {
  async start(options) {
    const server = await KvServer.start({ ...options, ...compaction });
    return { node: server.service.node, status: () => server.status(), [Symbol.asyncDispose]: () => server.close() };
  },
  connect(addresses, options) {
    const clerk = new Clerk(addresses, options);
    return { append: (key, value) => clerk.append(key, value), read: (key) => clerk.get(key) };
  },
};

type Values = Record<string, string>;
type Replica = ReplicatedStateMachine<[key: string, value: string], void, string, string>;

const encode = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value));
const decode = (bytes: Uint8Array) => JSON.parse(new TextDecoder().decode(bytes));

export const machine: Service = {
  async start(options) {
    let values: Values = {};
    const replica: Replica = await ReplicatedStateMachine.start({
      ...options,
      ...compaction,
      forward: true,
      machine: {
        commandCodec: { encode, decode },
        apply([key, value]: [string, string]) {
          values[key] = (values[key] ?? "") + value;
        },
        query: (key: string) => values[key] ?? "",
        snapshot: () => sourceOf([encode(values)]),
        async restore(chunks: AsyncIterable<Uint8Array>) {
          values = decode(Uint8Array.from((await Array.fromAsync(chunks)).flatMap((chunk) => [...chunk])));
        },
      },
    });
    const status = () => ({ role: replica.status().role, term: replica.status().currentTerm });
    return { replica, node: replica.node, status, [Symbol.asyncDispose]: () => replica.close() };
  },
  connect(_addresses, { clock, timeoutMs = 10_000 }, running) {
    /** The call of a killed process never settles. */
    const call = async <Result>(act: (replica: Replica) => Promise<Result>): Promise<Result> => {
      const { replica } = await running() as ServiceNode & { readonly replica: Replica };
      const { promise, resolve, reject } = Promise.withResolvers<Result>();
      const timer = clock.after(10_100, () => reject(new Error("the process has died")));
      act(replica).then(resolve, reject);
      return await promise.finally(() => timer.cancel());
    };
    /** Without a timeout, the call is repeated until some member acknowledges it. */
    const repeated = async <Result>(act: (replica: Replica) => Promise<Result>): Promise<Result> => {
      for (;;) {
        try {
          return await call(act);
        } catch (error) {
          if (timeoutMs < Infinity) throw error;
          await new Promise<void>((resolve) => clock.after(50, resolve));
        }
      }
    };
    return {
      append: (key, value) => repeated((replica) => replica.submit([key, value])),
      read: (key) => repeated((replica) => replica.read(key)),
    };
  },
};
