/**
 * One small program on the store and on `ReplicatedStateMachine`. Its state is a string that writes append to.
 *
 * @module
 */
import type * as balsa from "../../../mod.ts";
import type { NodeOptions, Platform } from "../../../raft/mod.ts";
import { sourceOf } from "../../../raft/rsm/machine/state_machine.ts";
import type { RaftNode } from "../../../raft/node/node.ts";
import type { LayerName } from "./sequences.ts";

/** The code that a node runs: today's, or a release's. */
export interface Library {
  readonly KvServer: Pick<typeof balsa.KvServer, "start">;
  readonly ReplicatedStateMachine: typeof balsa.ReplicatedStateMachine;
}

export type ProgramOptions = NodeOptions & { readonly platform: Platform };

/** The program on one node. It calls that node as the application in its process would. */
export interface Program {
  readonly node: RaftNode;
  append(text: string): Promise<unknown>;
  read(): Promise<string>;
  close(): PromiseLike<void>;
}

const encode = (text: string): Uint8Array => new TextEncoder().encode(text);
const decode = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);

const timeoutMs = 1_000;

export function startProgram(layer: LayerName, library: Library, options: ProgramOptions): Promise<Program> {
  return layer === "store" ? startStore(library, options) : startMachine(library, options);
}

/** Creates a data directory from a state that no cluster has seen. */
export async function importState({ ReplicatedStateMachine }: Library, options: ProgramOptions): Promise<void> {
  await ReplicatedStateMachine.importState({ ...options, machine: machineWith("<imported>") });
}

async function startStore({ KvServer }: Library, options: ProgramOptions): Promise<Program> {
  const server = await KvServer.start(options);
  let clerk: balsa.Clerk | undefined;
  const connect = (): balsa.Clerk => clerk ??= server.clerk({ timeoutMs });
  return {
    node: server.service.node,
    append: (text) => connect().append("log", text),
    read: () => connect().get("log"),
    close: () => server[Symbol.asyncDispose](),
  };
}

async function startMachine({ ReplicatedStateMachine }: Library, options: ProgramOptions): Promise<Program> {
  const server = await ReplicatedStateMachine.start<string, null, null, string>({
    ...options,
    machine: machineWith(""),
  });
  return {
    node: server.node,
    append: (text) => server.submit(text, { timeoutMs }),
    read: () => server.read(null, { timeoutMs }),
    close: () => server[Symbol.asyncDispose](),
  };
}

function machineWith(state: string): balsa.StateMachine<string, null, null, string> {
  return {
    commandCodec: { encode, decode },
    apply(text) {
      state += text;
      return null;
    },
    query: () => state,
    snapshot: () => sourceOf([encode(state)]),
    async restore(chunks) {
      state = "";
      for await (const chunk of chunks) state += decode(chunk);
    },
  };
}
